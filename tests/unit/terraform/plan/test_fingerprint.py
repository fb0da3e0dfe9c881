"""Fingerprints explain why two plans have different hashes, and contain no values."""

import os
from pathlib import Path

import pytest

from foretell.errors import InvalidRequest
from foretell.terraform.fingerprints import load_fingerprint, save_fingerprint
from foretell.terraform.plan.fingerprint import compare_fingerprints, make_fingerprint
from tests.support.terraform.plan_samples import KEY, SECRET, change, output, plan


def test_reports_each_kind_of_difference() -> None:
    approved = plan(
        change("a.actions", "update", {"n": 1}, {"n": 2}),
        change("a.gone", "create", None, {}),
        change("a.same", "update", {"n": 1, "unchanged": 1}, {"n": 2, "unchanged": 1}),
        change("a.values", "create", None, {"n": 1, "tags": {"a": 1}, "name": "x"}),
        outputs={"o": output("create", None, 1)},
    )
    current = plan(
        change("a.new", "delete", {"n": 1}),
        change("a.actions", "delete+create", {"n": 1}, {"n": 2}),
        change("a.same", "update", {"n": 1, "unchanged": 2}, {"n": 2, "unchanged": 2}),
        change("a.values", "create", None, {"tags": {"a": 2}, "name": "x"}),
        outputs={"o": output("create", None, 2)},
    )
    fingerprints = make_fingerprint(approved, KEY), make_fingerprint(current, KEY)
    assert list(map(str, compare_fingerprints(*fingerprints))) == [
        "a.actions: replace instead of update",
        "a.gone: create is no longer planned",
        "a.new: delete was not approved",
        "a.values: different values for n, tags",
        "output.o: different values",
    ]


def test_a_fingerprint_reveals_neither_values_nor_which_are_equal() -> None:
    after = {"password": SECRET, "users": {SECRET: "harmless"}}
    changes = (change(address, "create", None, after) for address in ("a.b", f'a.c["{SECRET}"]'))
    fingerprint = make_fingerprint(plan(*changes), KEY)
    assert SECRET not in repr(fingerprint)
    assert "harmless" not in repr(fingerprint)
    first, second = fingerprint.changes.values()
    assert first.attributes["password"] != second.attributes["password"]


def test_reports_the_parts_of_the_scope_that_differ() -> None:
    scopes = {"file a": 1, "file b": 1, "backend": 1}, {"file a": 2, "file \udcff": 1, "backend": 1}
    approved, current = (make_fingerprint(plan(), KEY, scope=scope) for scope in scopes)
    differences = ["file \\udcff: added", "file a: changed", "file b: removed"]
    assert list(map(str, compare_fingerprints(approved, current))) == differences
    assert compare_fingerprints(make_fingerprint(plan(), KEY), current) == []


def test_old_and_damaged_files_count_as_missing(tmp_path: Path) -> None:
    old, new = (make_fingerprint(plan(change(name, "delete")), KEY) for name in ("a.b", "a.c"))
    save_fingerprint(tmp_path, "p2:old", old, KEY)
    (file,) = tmp_path.rglob("*.json")
    file.write_text("{}")
    with pytest.raises(InvalidRequest, match="no fingerprint"):
        load_fingerprint(tmp_path, "p2:old", KEY)
    os.utime(file, (0, 0))
    save_fingerprint(tmp_path, "p2:new", new, KEY)
    assert not file.exists()
    assert load_fingerprint(tmp_path, "p2:new", KEY) == new


def test_a_forged_or_renamed_file_is_not_used(tmp_path: Path) -> None:
    fingerprint = make_fingerprint(plan(change("a.b", "delete")), KEY)
    save_fingerprint(tmp_path, "p2:other", fingerprint, KEY)
    (other,) = tmp_path.rglob("*.json")
    save_fingerprint(tmp_path, "p2:canary", fingerprint, KEY)
    (file,) = set(tmp_path.rglob("*.json")) - {other}
    assert "canary" not in f"{file.name} {file.read_text()}"
    for text in (file.read_text().replace("a.b", "a.c"), other.read_text()):
        file.write_text(text)
        with pytest.raises(InvalidRequest, match="was modified"):
            load_fingerprint(tmp_path, "p2:canary", KEY)
