from pathlib import Path

import pytest

from foretell.kubernetes.helmfile.inputs import add_possible_inputs
from foretell.system.reads import Reads
from tests.real.gitops import write_files

FILES = {
    "boot/crds.yaml": "bases: [default.yaml]\nreleases: [{name: gateway}]",
    "boot/default.yaml": "values: ['../apps/{{ .Release.Name }}/values.yaml']",
    "apps/cilium/values.yaml": "",
    "apps/gateway/values.yaml": "",
}


@pytest.mark.parametrize(
    ("start", "reads_gateway"),
    [
        ("bases: [default.yaml]", False),
        ("bases: [default.yaml, crds.yaml]", True),
        ("bases:\n- default.yaml\n- 'c*.yaml'", True),
        ("bases: [default.yaml]\nhelmfiles: ['c?ds.yaml']", True),
    ],
)
def test_the_releases_of_another_helmfile_count_only_if_it_may_be_included(
    tmp_path: Path, start: str, reads_gateway: bool
) -> None:
    write_files(tmp_path, FILES | {"boot/apps.yaml": f"{start}\nreleases: [{{name: cilium}}]"})
    add_possible_inputs(reads := Reads(tmp_path), "boot/apps.yaml")
    assert "apps/cilium/values.yaml" in reads.paths
    assert ("apps/gateway/values.yaml" in reads.paths) == reads_gateway
