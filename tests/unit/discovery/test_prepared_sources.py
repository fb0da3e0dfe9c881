"""Which change is responsible for a source of `prepared` that isn't in git."""

from pathlib import Path

import pytest

from foretell.discovery.terraform.prepared_sources import (
    MissingSource,
    SourceProblems,
    add_head_sources,
    compare_sources,
)
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles
from tests.support.git import write_files

ENTRY = "*/size.tfvars"
WRONG = (MissingSource(ENTRY, "tools/a.py"),)


@pytest.mark.parametrize(
    ("base", "head", "expected"),
    [
        ("a.py a.py", "a.py a.py", SourceProblems()),
        ("*.py a.py", "*.py b.py", SourceProblems()),
        ("a.py a.py", "b.py b.py", SourceProblems()),
        ("a.py a.py", "a.py b.py", SourceProblems(new=WRONG)),
        ("b.py b.py", "a.py b.py", SourceProblems(new=WRONG)),
        ("a.py b.py", "a.py b.py", SourceProblems(preexisting=WRONG)),
        ("a.py b.py", "b.py b.py", SourceProblems()),
        ("a.py b.py", "a.py a.py", SourceProblems()),
    ],
    ids=[
        "right",
        "renamed within a glob",
        "renamed with the entry",
        "renamed without the entry",
        "misspelled by the change",
        "wrong in both",
        "entry corrected",
        "file renamed to the entry",
    ],
)
def test_compares_the_entry_of_each_revision_with_its_own_files(
    tmp_path: Path, base: str, head: str, expected: SourceProblems
) -> None:
    """`base` and `head` have the listed source, and then the file that exists."""
    lists = []
    for name, revision in {"base": base, "head": head}.items():
        source, file = revision.split()
        lists.append({ENTRY: [f"tools/{source}"]})
        write_files(tmp_path / name, {f"tools/{file}": ""})

    files = RepositoryFiles([tmp_path / "base", tmp_path / "head"])
    assert compare_sources(lists[0], lists[1], files) == expected


def test_a_change_adds_sources_but_removes_none_and_adds_no_entry() -> None:
    base, head = (
        DiscoveryModel.model_validate({"stacks": {"paths": {}, "prepared": prepared}})
        for prepared in ({ENTRY: ["a.py"], "kept": ["c.py"]}, {ENTRY: ["b.py"], "token.txt": []})
    )

    prepared = add_head_sources(base, head).prepared_files

    assert prepared == {ENTRY: ["a.py", "b.py"], "kept": ["c.py"]}
