"""The errors of kustomize, as reports show them."""

from pathlib import Path

from foretell.kubernetes.kustomize.build import KustomizeBuild
from foretell.kubernetes.kustomize.cli import _format_error
from foretell.secrets.names import DEFAULT_NAMES


def test_the_log_line_of_kubectl_is_reduced_to_its_error() -> None:
    output = (
        rb'E1226 08:49:21.763748   11398 run.go:72] "command failed"'
        rb' err="no \"a\" in ../k0: map[password:canary]"'
    )
    build = KustomizeBuild(directories=["apps"])
    message = _format_error(output + b"\n", Path("/build"), build, DEFAULT_NAMES)
    assert message == 'no "a" in apps: map…'


def test_a_log_entry_of_several_lines_is_reduced_to_its_error() -> None:
    output = (
        b'E1226 08:49:21.7 98 run.go:72] "command failed" err=<\n\tbad patch:\n\t`canary`\n >\n'
    )
    message = _format_error(output, Path("/build"), KustomizeBuild(), DEFAULT_NAMES)
    assert message.split() == ["bad", "patch:", "…"]
