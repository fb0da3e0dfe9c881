"""Reading the output of `kubectl get`."""

import json
from pathlib import Path
from textwrap import indent

import pytest
import yaml

from foretell.errors import InvalidRequest
from foretell.kubernetes.exports import reader
from foretell.kubernetes.exports.reader import read_export
from foretell.kubernetes.exports.selection import LocalExport, select_exported
from foretell.kubernetes.objects.identity import Identity
from tests.support.canary import assert_absent
from tests.support.kubernetes.findings import make
from tests.support.kubernetes.gitops import CANARY

SETTINGS = make("v1/ConfigMap", "web", {"namespace": "shop"}, data={"a": "- x\n\n  y\n", "é": "no"})
CRD = make(
    "apiextensions.k8s.io/v1/CustomResourceDefinition",
    "queues.example.com",
    spec={"group": "example.com", "names": {"kind": "Queue"}, "versions": [{"name": "v1"}]},
)
SECRET = make("v1/Secret", "db", {"namespace": "shop"}, stringData={"password": CANARY})
ITEMS = [SETTINGS, CRD, SECRET]


def make_list(*items: object) -> dict[str, object]:
    return {"apiVersion": "v1", "items": list(items), "kind": "List", "metadata": {}}


AS_JSON = json.dumps(make_list(*ITEMS), indent=4)
AS_YAML = yaml.safe_dump(make_list(*ITEMS))
FORMS: dict[str, str | bytes] = {
    "json": AS_JSON,
    "compact json": json.dumps(make_list(*ITEMS)),
    "appended json": "\n".join(json.dumps(one, indent=4) for one in (make_list(CRD), SETTINGS)),
    "powershell": AS_JSON.replace("\n", "\r\n").encode("utf-16"),
    "yaml": AS_YAML,
    "yaml with crlf": AS_YAML.replace("\n", "\r\n").encode("utf-8-sig"),
    "appended yaml": "".join(yaml.safe_dump(make_list(one)) for one in ITEMS),
    "appended objects": "".join(map(yaml.safe_dump, (make_list(SECRET), CRD, SETTINGS))),
    "indented yaml": f"kind: List\nitems:\n{indent(yaml.safe_dump(ITEMS), '  ')}---\n",
    "yaml with a comment": AS_YAML.replace("\n- apiVersion: apie", "\n# x\n- apiVersion: apie"),
    "yaml stream": yaml.safe_dump_all(ITEMS),
    "flow list": f"kind: List\nitems: {json.dumps(ITEMS)}",
}


@pytest.mark.parametrize("form", FORMS)
def test_each_form_has_the_same_objects_without_secrets(tmp_path: Path, form: str) -> None:
    content = FORMS[form]
    (tmp_path / "e").write_bytes(content if isinstance(content, bytes) else content.encode())
    objects = sorted(read_export(tmp_path / "e", "e").values(), key=lambda one: one.identity)
    assert [one.load("e") for one in objects] == [SETTINGS, CRD]
    assert objects[1].defines == ("example.com", "Queue")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "e is empty"),
        (AS_JSON[:-20], "truncated"),
        (f"NAME   DATA\n{CANARY}   1\n", "e isn't a list of Kubernetes objects"),
        (json.dumps(make_list({"kind": CANARY})), "e, item 1 isn't"),
        (f"items:\n- data: [{CANARY}\n", "e, item 1, line"),
        (" " * 2000, "larger than"),
    ],
    ids=["empty", "truncated", "table", "no object", "syntax", "large"],
)
def test_an_unreadable_file_is_named_but_not_quoted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, message: str
) -> None:
    monkeypatch.setattr(reader, "MAX_EXPORT_BYTES", 1999)
    (tmp_path / "e").write_text(text)
    with pytest.raises(InvalidRequest, match=message) as raised:
        read_export(tmp_path / "e", "e")
    assert_absent(CANARY, str(raised.value))


def test_only_the_needed_rules_are_parsed_and_git_wins(tmp_path: Path) -> None:
    applied = {"kubectl.kubernetes.io/last-applied-configuration": CANARY}
    quotas = [
        make(
            "v1/ResourceQuota", name, {"namespace": space, "annotations": applied}, status={"a": 1}
        )
        for name, space in (("needed", "shop"), ("in-git", "shop"), ("elsewhere", "farm"))
    ]
    (tmp_path / "e").write_text(json.dumps(make_list(*ITEMS, *quotas)))
    files = [LocalExport(tmp_path / "e", "e"), LocalExport(tmp_path / "gone", "gone")]
    web, queue = Identity("", "ConfigMap", "shop", "web"), Identity("example.com", "Queue", "", "q")
    in_git = {Identity("", "ResourceQuota", "shop", "in-git")}

    selection = select_exported(files, compared={web}, in_git=in_git)
    metadata = {"namespace": "shop", "annotations": {}}
    assert selection.rules == [make("v1/ResourceQuota", "needed", metadata)]
    assert selection.live_objects == [SETTINGS]
    assert selection.problems == ["gone can't be read: No such file or directory"]

    (crd,) = select_exported(files, compared={queue}, in_git=set()).rules
    assert crd["spec"] == CRD["spec"]
