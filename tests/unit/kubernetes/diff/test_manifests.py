"""Read objects from rendered manifests."""

from typing import Any

import pytest

from foretell.errors import AmbiguousYaml, InvalidRequest
from foretell.kubernetes.diff import compare
from foretell.kubernetes.diff.report import make_target_report
from foretell.kubernetes.sources.objects import parse_objects
from tests.support.canary import assert_absent
from tests.support.kubernetes.manifests import config_map, diff, list_changes, stream


def test_items_of_a_list_are_objects() -> None:
    def make_list(*items: Any, kind: str = "List") -> dict[str, Any]:
        return {"apiVersion": "v1", "kind": kind, "items": list(items)}

    a, b = config_map("a", k="1"), config_map("b", k="1")
    result = diff([make_list(a), make_list(b)], [make_list(a), make_list(config_map("b", k="2"))])
    assert list_changes(result) == [("modify", "n/b")]
    bare = {key: item for key, item in a.items() if key not in ("kind", "apiVersion")}
    assert not diff([a], [make_list(bare, kind="ConfigMapList")]).changes
    named = make_list(a, kind="ConfigMapList") | {"metadata": {"name": "decoy"}}
    assert not diff([a], [named]).changes


LIST = {"apiVersion": "v1", "kind": "List"}
TEST_HOOK = {"metadata": {"name": "a", "annotations": {"helm.sh/hook": "test"}}}


@pytest.mark.parametrize(
    ("value", "construct"),
    [
        (config_map("a") | {"items": []}, "`items` on an object"),
        (config_map("a") | {"items": None}, "`items` on an object"),
        (config_map("a") | {"items": [config_map("b")]}, "`items` on an object"),
        (config_map("a") | {"kind": "AllowList", "items": [], "spec": {}}, "`items` on an object"),
        (config_map("a") | {"Items": []}, "the key items with different capitalization"),
        (
            config_map("a") | {"Metadata": TEST_HOOK["metadata"]},
            "the key metadata with different capitalization",
        ),
        (LIST | {"items": [LIST | {"items": []}]}, "a List in a List"),
        (LIST | {"items": [config_map("a") | TEST_HOOK]}, "a Helm hook in a List"),
    ],
)
def test_object_that_deployers_read_differently_is_refused(value: Any, construct: str) -> None:
    with pytest.raises(AmbiguousYaml, match=rf"proposed side \(line 2\): .* accept {construct}"):
        diff([], [value])


def test_custom_kind_may_end_in_list() -> None:
    allow_list = {
        "apiVersion": "acme.test/v1",
        "kind": "AllowList",
        "metadata": {"name": "a", "namespace": "n"},
        "items": ["10.0.0.0/8"],
    }
    assert list_changes(diff([], [allow_list])) == [("add", "n/a")]


def test_one_side_may_have_several_files() -> None:
    files: list[tuple[str | bytes, str]] = [
        (stream(config_map("a")), "a.yaml"),
        (stream(config_map("b")).encode("utf-16"), "b.yaml"),
    ]
    assert not compare(files, stream(config_map("b"), config_map("a"))).changes
    assert not compare([], []).changes
    result = compare([], [(stream(config_map("c")), "a.yaml"), (stream(config_map("c")), "b.yaml")])
    assert result.warnings == (
        "ConfigMap/n/c is defined twice, in a.yaml (line 2) and b.yaml"
        " (line 2); the last definition wins",
    )


@pytest.mark.parametrize("as_bytes", [False, True])
def test_progress_text_of_helm_is_left_out(as_bytes: bool) -> None:
    text = "Pulled: registry.test/chart:1\nDigest: sha256:0a1b\n" + stream(config_map("c"))
    result = compare("", text.encode() if as_bytes else text)
    assert list_changes(result) == [("add", "n/c")]
    assert "progress text" in result.warnings[0]


def test_progress_text_cannot_hide_another_object() -> None:
    fields = "apiVersion: v1\nkind: {}\nmetadata: {{name: a}}\n".format
    text = f"Pulled: \"\nDigest: sha256:\n{fields('ConfigMap')}a: 'b\"\n{fields('Pod')}#'\n"
    assert [item["kind"] for item in parse_objects(text, "text")] == ["Pod"]


def test_input_for_kustomize_is_left_out_with_a_warning() -> None:
    result = compare("", "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\n")
    assert (result.empty, len(result.warnings)) == (True, 1)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("Saving 1 charts\n---\nkind: X", "the proposed side (line 1) is a string"),
        ("Pulled: a\nStatus: b\n", "the proposed side (line 1) has no apiVersion"),
        ("---\n- a\n", "is a list, not an object"),
        ("5", "is a number, not an object"),
        ("apiVersion: v1\nkind: X\nmetadata: {}", "has no metadata.name"),
        ("apiVersion: v1\nkind: X\n", "of kind X, has no metadata"),
        (
            "apiVersion: v1\nkind: X\nmetadata: []\n",
            "of kind X: metadata is a list, expected an object",
        ),
        ("apiVersion: v1\nmetadata: {}\n", " has no kind; its fields are apiVersion, metadata"),
        ("apiVersion: v1\nkind: List\nitems: [null]", "is null, not an object"),
    ],
)
def test_error_names_the_document_that_is_not_an_object(text: str, message: str) -> None:
    with pytest.raises(InvalidRequest) as error:
        compare("", text)
    assert message in str(error.value)


@pytest.mark.parametrize("value", ["12", "1.5", "[a]", "{a: b}"])
@pytest.mark.parametrize("field", ["name", "namespace", "generateName"])
def test_name_must_be_text(field: str, value: str) -> None:
    other_fields = "" if field == "name" else "name: c, "
    text = f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{{other_fields}{field}: {value}}}\n"
    with pytest.raises(InvalidRequest) as error:
        compare("", [("---\n# nothing\n", "a.yaml"), (text, "b.yaml")])
    message = str(error.value)
    assert message.startswith(f"b.yaml (line 1), of kind ConfigMap: metadata.{field} is ")
    assert "expected a string" in message
    assert ("put it in quotes" in message) == (value[0] not in "[{")


def test_kind_and_api_version_must_be_text() -> None:
    with pytest.raises(InvalidRequest, match=r"kind is a boolean, expected a string"):
        compare("", "apiVersion: v1\nkind: n\nmetadata: {name: c}\n")
    with pytest.raises(InvalidRequest, match=r"apiVersion is a number, expected a string"):
        compare("", "apiVersion: 1\nkind: X\nmetadata: {name: c}\n")


def test_repeated_key_is_a_warning_without_its_value() -> None:
    template = "apiVersion: v1\nkind: %s\nmetadata: {name: c}\n%s:\n  mode: %s\n"
    before = template % ("ConfigMap", "data", "slow") + "  mode: calm\n"
    result = compare(before, template % ("ConfigMap", "data", "fast"))
    assert "-  mode: calm\n+  mode: fast\n" in result.diff
    assert result.warnings == (
        "the current side, line 6: the key 'data.mode' is repeated; the last value wins",
    )
    secret = template % ("Secret", "stringData", "s3cr3t") + "  mode: hunter\n" * 3
    result = compare("", secret)
    for value in ("s3cr3t", "hunter"):
        assert_absent(value, repr(result))
    assert result.warnings[0].endswith("the last value wins (and 2 more like it)")


def test_last_definition_of_an_object_wins() -> None:
    result = diff([config_map("c", k="1")], [config_map("c", k="1"), config_map("c", k="2")])
    assert list_changes(result) == [("modify", "n/c")]
    assert result.warnings == (
        "ConfigMap/n/c is defined twice, in the proposed side (line 2) and "
        "the proposed side (line 4); the last definition wins",
    )


def test_warning_names_the_document_of_a_list_with_repeated_objects() -> None:
    both = {"apiVersion": "v1", "kind": "List", "items": [config_map("c"), config_map("c", k="1")]}
    assert diff([], [both]).warnings == (
        "ConfigMap/n/c is defined twice, in the proposed side (line 2); the last definition wins",
    )


def test_change_of_an_overridden_definition_makes_the_result_unknown() -> None:
    first, second, last = (config_map("c", k=value) for value in "123")
    assert diff([first, last], [first, last]).has_changes is False
    result = diff([first, last], [second, last])
    assert (result.has_changes, result.changes) == (None, ())
    report = make_target_report(result)
    assert (report.headline, report.list_notes()[-1]) == (
        "Unknown",
        "1 object with unknown changes",
    )
    assert result.warnings[0] == (
        "it is unknown whether ConfigMap/n/c changes: it is defined several times, and an"
        " overridden definition changes"
    )
    assert diff([first, last], [last]).has_changes is None
    assert diff([last, last], [last]).has_changes is False
    assert list_changes(diff([first, last], [last, first])) == [("modify", "n/c")]


OBJECT = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, namespace: %s}\ndata: {k: '%s'}\n"


@pytest.mark.parametrize("word", ["n", "y", "N", "Y", "no", "yes", "on", "off", "true", "False"])
def test_name_that_yaml_reads_as_a_boolean_is_text(word: str) -> None:
    result = compare(OBJECT % (word, 1), OBJECT % (word, 2))
    (change,) = result.changes
    assert (change.namespace, change.action) == (word, "modify")
    assert f"metadata.namespace needs quotes: Kubernetes reads {word!r}" in result.warnings[0]


def test_different_boolean_names_are_different_objects() -> None:
    both = OBJECT % ("y", 1) + "---\n" + OBJECT % ("n", 1)
    swapped = OBJECT % ("n", 1) + "---\n" + OBJECT % ("y", 1)
    assert compare(both, swapped).changes == ()


def test_boolean_name_in_a_list_equals_the_quoted_name() -> None:
    template = "apiVersion: v1\nkind: List\nitems:\n- {apiVersion: v1, kind: ConfigMap, %s}\n"
    plain = template % "metadata: {name: y}, data: {a: b}"
    quoted = template % "metadata: {name: 'y'}, data: {a: b}"
    result = compare(plain, quoted)
    assert result.changes == ()
    assert len(result.warnings) == 1


def test_boolean_name_is_quoted_in_the_output() -> None:
    result = compare(OBJECT % ("n", 1), OBJECT % ("n", 1))
    assert result.changes == ()
    assert 'namespace: "n"' in result.base


def test_many_boolean_names_are_one_warning_per_side() -> None:
    manifests = "---\n".join(
        (OBJECT % ("n", 1)).replace("name: a", f"name: a{n}") for n in range(9)
    )
    result = compare(manifests, OBJECT % ("n", 1))
    assert len(result.warnings) == 2
    assert result.warnings[0].endswith("refuses the object (and 8 more like it)")
