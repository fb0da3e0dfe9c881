from pathlib import Path

import pytest

from foretell.kubernetes.helmfile.inputs import add_named_inputs, add_possible_inputs
from foretell.system.reads import Reads
from tests.support.git import write_files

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


ROOT_FILES = {
    "docs/a.yaml": "",
    "apps/docs/helmfile.yaml": "releases: [{name: docs, chart: '{{ .Values.chart }}'}]",
    "apps/reader/helmfile.yaml": "releases: [{values: [../../docs/a.yaml]}]",
    "bases/base.yaml": "releases: [{name: a, chart: docs}]",
    "config/literal.yaml.gotmpl": 'a: {{ readFile "docs/a.yaml" }}',
    "config/computed.yaml.gotmpl": "a: {{ readFile .Values.file }}",
    "lib/templates/base.yaml": "releases: [{name: a, chart: docs}]",
    "bases/outer.yaml": "bases: [bases/middle.yaml]",
    "bases/middle.yaml": "bases: [bases/base.yaml]",
    "lib/release.tpl": "chart: docs",
    "config/plain.yaml": "docs: {enabled: true}",
}


@pytest.mark.parametrize(
    ("helmfile", "reads_docs"),
    [
        ("helmfiles: [apps/docs/helmfile.yaml]", False),
        ("releases: [{name: a, chart: acme/a, values: [config/plain.yaml]}]", False),
        ("helmfiles:\n- path: apps/docs\n  values:\n  - {{ toYaml .Values }}", False),
        ("helmfiles: [apps/reader/helmfile.yaml]", True),
        ("helmfiles: ['*/helmfile.yaml']", True),
        ("bases:\n- bases/base.yaml", True),
        ("bases: [lib/templates/base.yaml]", True),
        ('a: {{ tpl (readFile "lib/release.tpl") . }}', True),
        ("releases: [{values: ['do[a-z]s/a.yaml']}]", True),
        ("# see bases/base.yaml\nbases: [bases/outer.yaml]", True),
        ("releases: [{chart: .}]", True),
        ("releases: [{chart: ./docs}]", True),
        ("releases: [{values: [docs/a.yaml]}]", True),
        ("releases: [{values: ['do{{ .Values.end }}/a.yaml']}]", True),
        ("releases: [{values: ['{{ .Values.directory }}/a.yaml']}]", True),
        ("releases: [{values: [config/literal.yaml.gotmpl]}]", True),
        ("releases: [{values: [config/computed.yaml.gotmpl]}]", True),
        ("releases: [{values: [{a: 'ref+file://docs/a.yaml'}]}]", True),
        ('a: {{ exec "sh" (list "generate") }}', True),
    ],
)
def test_a_root_helmfile_reads_only_the_paths_that_it_may_name(
    tmp_path: Path, helmfile: str, reads_docs: bool
) -> None:
    write_files(tmp_path, ROOT_FILES | {"helmfile.yaml": helmfile})
    reads = Reads(tmp_path)

    add_named_inputs(reads, "helmfile.yaml")

    assert ("docs/a.yaml" in reads.paths) == reads_docs


def test_a_root_helmfile_reads_its_template_helpers(tmp_path: Path) -> None:
    write_files(tmp_path, ROOT_FILES | {"helmfile.yaml": "", "_helpers.tpl": "chart: docs"})
    reads = Reads(tmp_path)

    add_named_inputs(reads, "helmfile.yaml")

    assert {"_helpers.tpl", "docs/a.yaml"} <= reads.paths
