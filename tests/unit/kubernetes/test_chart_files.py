"""A chart may read `values-prod.yaml` only if its own code can name that file."""

from pathlib import Path

import pytest

from foretell.kubernetes.file_search import SearchableCheckout
from foretell.kubernetes.inputs import Inputs, TokenIndex
from foretell.kubernetes.source_agents.walk.chart_files import may_read_chart_files
from tests.support.git import write_files

READ = '{{ .Files.Get (printf "values-%s.yaml" .Values.a) }}'
COMPUTED_CALL = "# {{ include .Values.a . }}"


@pytest.mark.parametrize(
    ("path", "text", "has_remote_charts", "may_read"),
    [
        ("templates/a.yaml", READ, False, True),
        ("values-test.yaml", f"script: '{READ}'", False, True),
        ("templates/a.yaml", '# {{ .Files.Get "a/b" }}', False, False),
        ("templates/a.yaml", COMPUTED_CALL, True, True),
        ("charts/lib/templates/_a.tpl", '{{ define "lib.a" }}' + READ + "{{ end }}", False, False),
    ],
    ids=["template", "values", "other file", "computed helper", "unused helper"],
)
def test_a_read_is_predicted_from_the_code(
    tmp_path: Path, path: str, text: str, has_remote_charts: bool, may_read: bool
) -> None:
    files = {"chart/Chart.yaml": "name: web", f"chart/{path}": text}
    write_files(tmp_path, files)
    inputs = Inputs(
        paths=frozenset(files),
        loaded=frozenset({"chart/values-prod.yaml"}),
        has_remote_charts=has_remote_charts,
    )

    assert may_read_chart_files(TokenIndex(inputs, SearchableCheckout(tmp_path))) is may_read
