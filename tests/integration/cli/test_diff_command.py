"""`foretell diff` with files, directories, pipes and revisions, and its errors."""

import base64
import io
import json
import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from foretell.cli.app import run
from foretell.kubernetes.file_diff import sides
from tests.support.git import commit_files, run_git
from tests.support.lfs import make_pointer

pytestmark = pytest.mark.slow

OUTPUTS = ("table", "unified", "side-by-side", "markdown", "html", "json")

CONFIG = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: c, namespace: ns}
data: {k: "%s"}
"""
DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: ns}
spec:
  replicas: %s
  template: {spec: {containers: [{name: web, image: "web:%s"}]}}
"""


class DiffCommand:
    """Run the command in this process."""

    def __init__(self, capture: pytest.CaptureFixture[str]) -> None:
        self._capture = capture

    def __call__(self, *arguments: object) -> tuple[int, str, str]:
        """Return the exit code, standard output and standard error."""
        code = run(["diff", *map(str, arguments)])
        captured = self._capture.readouterr()
        return code, captured.out, captured.err.removeprefix("foretell: ").rstrip("\n")

    def json(self, *arguments: object) -> Any:
        code, out, err = self(*arguments, "--output", "json")
        assert (code, err) == (0, "")
        return json.loads(out)

    def expect_error(self, *arguments: object) -> str:
        code, out, err = self(*arguments)
        assert (code, out) == (1, "")
        return err


@pytest.fixture
def command(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> DiffCommand:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("NO_COLOR", "1")
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path / "cache"))
    return DiffCommand(capsys)


Write = Callable[[str, str], Path]


@pytest.fixture
def write(tmp_path: Path) -> Write:
    def write(name: str, text: str) -> Path:
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    return write


@pytest.fixture
def set_stdin(monkeypatch: pytest.MonkeyPatch) -> Callable[[str], None]:
    def set_stdin(text: str) -> None:
        stdin = io.TextIOWrapper(io.BytesIO(text.encode()))
        monkeypatch.setattr("sys.stdin", stdin)

    return set_stdin


def list_changes(document: Any) -> list[tuple[str, str]]:
    return [
        (change["action"], f"{change['kind']}/{change['name']}") for change in document["changes"]
    ]


# Sides


def test_two_files_are_compared(command: DiffCommand, write: Write) -> None:
    document = command.json(write("a.yaml", CONFIG % 1), write("b.yaml", CONFIG % 2))
    assert list_changes(document) == [("modify", "ConfigMap/c")]


def test_a_directory_is_read_with_subdirectories_and_without_hidden_files(
    command: DiffCommand, write: Write
) -> None:
    write("a/one.yaml", CONFIG % 1)
    write("a/deep/er/two.yml", DEPLOYMENT % (1, 1))
    write("a/.git/hidden.yaml", "{")
    write("a/.hidden.yaml", "{")
    write("a/README.md", "no manifest")
    write("b/all.json", json.dumps({"apiVersion": "v1", "kind": "List", "items": []}))
    document = command.json("a", "b")
    assert list_changes(document) == [("delete", "ConfigMap/c"), ("delete", "Deployment/web")]


def test_objects_can_move_between_the_files_of_a_directory(
    command: DiffCommand, write: Write
) -> None:
    write("a/one.yaml", (CONFIG % 1).rstrip())
    write("a/two.json", '{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "ns"}}')
    write("b/x/all.yaml", CONFIG % 1)
    (Path("b/ns.yaml")).write_text(
        "---\n{apiVersion: v1, kind: Namespace, metadata: {name: ns}}\n", "utf-16"
    )
    assert command.json("a", "b")["changes"] == []


def test_a_side_can_be_standard_input(
    command: DiffCommand, write: Write, set_stdin: Callable[[str], None]
) -> None:
    set_stdin(CONFIG % 2)
    assert list_changes(command.json(write("a.yaml", CONFIG % 1), "-")) == [
        ("modify", "ConfigMap/c")
    ]


def test_a_side_can_be_a_named_pipe(command: DiffCommand, write: Write) -> None:
    read_fd, write_fd = os.pipe()
    os.write(write_fd, (CONFIG % 2).encode())
    os.close(write_fd)
    try:
        document = command.json(write("a.yaml", CONFIG % 1), f"/dev/fd/{read_fd}")
    finally:
        os.close(read_fd)
    assert list_changes(document) == [("modify", "ConfigMap/c")]


def test_objects_without_a_namespace_get_the_given_one(command: DiffCommand, write: Write) -> None:
    bare = write("a.yaml", (CONFIG % 1).replace(", namespace: ns", ""))
    namespaced = write("b.yaml", CONFIG % 1)
    assert len(command.json(bare, namespaced)["changes"]) == 2
    assert command.json(bare, namespaced, "--namespace", "ns")["changes"] == []


# Revisions


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """Create two commits.

    `first` has one ConfigMap in app/. HEAD has another value and a second directory.
    """
    directory = tmp_path / "repository"
    commit_files(directory, {"app/c.yaml": CONFIG % 1}, tag="first")
    commit_files(directory, {"app/c.yaml": CONFIG % 2, "late/d.yaml": DEPLOYMENT % (1, 1)})
    return directory


def test_a_directory_is_compared_at_two_revisions(command: DiffCommand, repository: Path) -> None:
    document = command.json("--base", "first", "--head", "HEAD", repository / "app")
    assert list_changes(document) == [("modify", "ConfigMap/c")]
    assert '+  k: "2"' in document["changes"][0]["diff"]


def test_without_a_head_the_working_tree_is_read(command: DiffCommand, repository: Path) -> None:
    (repository / "app/c.yaml").write_text(CONFIG % 3)
    document = command.json("--base", "HEAD", repository / "app/c.yaml")
    assert '+  k: "3"' in document["changes"][0]["diff"]


def test_a_base_with_newer_commits_is_a_warning(command: DiffCommand, repository: Path) -> None:
    run_git(repository, "checkout", "-q", "-b", "topic", "first")
    run_git(repository, "checkout", "-q", "-b", "trunk", "-")
    (warning,) = command.json("--base", "trunk", "--head", "topic", repository / "app")["warnings"]
    assert warning.startswith("trunk has newer commits that are not in topic")


def test_the_working_tree_is_read_without_ignored_files(
    command: DiffCommand, repository: Path, tmp_path: Path
) -> None:
    (repository / ".gitignore").write_text("*.local.yaml\n")
    (repository / "app/x.local.yaml").write_text(DEPLOYMENT % (1, 1))
    (repository / "app/new.yaml").write_text(DEPLOYMENT.replace("web", "new") % (1, 1))
    document = command.json("--base", "HEAD", repository / "app")
    assert list_changes(document) == [("add", "Deployment/new")]
    assert list((tmp_path / "cache").rglob("worktree/*")) == []


def test_a_path_through_a_link_is_found(
    command: DiffCommand, repository: Path, tmp_path: Path
) -> None:
    (tmp_path / "link").symlink_to(repository)
    document = command.json("--base", "first", "--head", "HEAD", "link/late/../app")
    assert list_changes(document) == [("modify", "ConfigMap/c")]


def test_a_path_on_one_side_only_is_new_and_has_a_warning(
    command: DiffCommand, repository: Path
) -> None:
    document = command.json("--base", "first", "--head", "HEAD", repository / "late")
    assert list_changes(document) == [("add", "Deployment/web")]
    assert "late at first does not exist; this side is empty" in document["warnings"]
    assert any("everything is new" in warning for warning in document["warnings"])


def test_a_missing_revision_is_named(command: DiffCommand, repository: Path) -> None:
    message = command.expect_error("--base", "nowhere", repository / "app")
    assert "revision nowhere not found" in message


def test_a_path_that_no_revision_has_is_an_error(command: DiffCommand, repository: Path) -> None:
    message = command.expect_error("--base", "first", "--head", "HEAD", repository / "gone")
    assert "exists in neither revision" in message


def test_a_link_out_of_the_repository_is_refused(
    command: DiffCommand, repository: Path, write: Write
) -> None:
    outside = write("outside.yaml", CONFIG % "s3cr3t")
    (repository / "app/link.yaml").symlink_to(outside)
    run_git(repository, "add", ".")
    run_git(repository, "commit", "-qm", "link")
    message = command.expect_error("--base", "first", "--head", "HEAD", repository / "app")
    assert "'app/link.yaml' leads outside the repository" in message


def test_the_error_for_a_broken_file_has_no_checkout_path(
    command: DiffCommand, repository: Path, tmp_path: Path
) -> None:
    (repository / "app/bad.yaml").write_text("a: b: c")
    run_git(repository, "add", ".")
    run_git(repository, "commit", "-qm", "bad")
    message = command.expect_error("--base", "first", "--head", "HEAD", repository / "app")
    assert "app/bad.yaml at HEAD, line 1" in message
    assert "cache" not in message


# Wrong usage and bad input


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["-", "-"], "standard input (-) can only be used once"),
        (["-", "a.yaml", "--before-rerender", "-"], "standard input (-) can only be used once"),
        (["a.yaml"], "expected BEFORE and AFTER, found 1. To compare one path"),
        (["a", "b", "c"], "expected BEFORE and AFTER, found 3"),
        (["a", "b", "--base", "x"], "expected one path with --base, found 2"),
        (["a", "b", "--head", "x"], "--head needs --base"),
        (["-", "--base", "x"], "--base needs a file or a directory"),
        (["a.yaml", "--base", "x"], "is not in a git repository"),
        (["gone.yaml", "a.yaml"], "gone.yaml not found"),
        (["main", "topic"], "To compare a git revision, pass --base"),
    ],
)
def test_wrong_usage_is_an_error(
    command: DiffCommand, write: Write, arguments: list[str], message: str
) -> None:
    write("a.yaml", CONFIG % 1)
    assert message in command.expect_error(*arguments)


def test_a_directory_without_manifests_is_an_error(command: DiffCommand, write: Write) -> None:
    write("a/README.md", "x")
    message = command.expect_error("a", "a")
    assert message == "a contains no manifests: no file ends in .yaml, .yml or .json"


def test_an_empty_directory_is_a_side_without_objects(command: DiffCommand, write: Write) -> None:
    Path("b").mkdir()
    document = command.json(write("a.yaml", CONFIG % 1), "b")
    assert list_changes(document) == [("delete", "ConfigMap/c")]
    assert "b is an empty directory" in document["warnings"]


def test_input_of_kustomize_is_left_out_and_a_chart_is_an_error(
    command: DiffCommand, write: Write
) -> None:
    write("a/c.yaml", CONFIG % 1)
    write("a/kustomization.yaml", "resources: [c.yaml]\n")
    document = command.json("a", "a/c.yaml")
    assert document["changes"] == []
    (warning,) = document["warnings"]
    assert warning.startswith("a/kustomization.yaml is skipped: it is input for kustomize")
    write("b/kustomization.yaml", "resources: [../a]\n")
    assert "foretell diff <(kustomize build A)" in command.expect_error("b", "b")
    write("a/chart/Chart.yaml", "apiVersion: v2\nname: web\n")
    assert "a/chart/Chart.yaml belongs to a Helm chart" in command.expect_error("a", "a/c.yaml")


def test_a_pointer_of_git_lfs_is_an_error(command: DiffCommand, write: Write) -> None:
    message = command.expect_error(write("a.yaml", make_pointer("a")), write("b.yaml", CONFIG % 1))
    assert "a.yaml is only a pointer of Git LFS" in message


def test_a_binary_file_is_an_error(command: DiffCommand, write: Write) -> None:
    Path("a.yaml").write_bytes(b"\x7fELF\x02\x01\x01\x00\x00")
    message = command.expect_error("a.yaml", write("b.yaml", CONFIG % 1))
    assert message == "a.yaml is a binary file. Manifests are YAML or JSON"


def test_broken_yaml_is_named_with_file_and_line(command: DiffCommand, write: Write) -> None:
    write("a/1.yaml", CONFIG % 1)
    write("a/2.yaml", "apiVersion: v1\nkind: ConfigMap\ndata: [\n")
    write("a/3.yaml", CONFIG % 1)
    message = command.expect_error("a", "a")
    assert "a/2.yaml, line" in message


def test_a_file_without_a_manifest_is_named_with_its_line(
    command: DiffCommand, write: Write
) -> None:
    write("a/1.yaml", CONFIG % 1)
    write("a/values.yaml", "\n\nreplicas: 1\n")
    message = command.expect_error("a", "a")
    assert "a/values.yaml (line" in message
    assert "has no apiVersion and kind" in message


def test_a_warning_about_a_directory_names_file_and_line(
    command: DiffCommand, write: Write
) -> None:
    write("a/1.yaml", CONFIG % 1)
    write("a/2.yaml", "# a comment\n---\n" + CONFIG % 1)
    assert command.json("a", "a")["warnings"][0] == (
        "ConfigMap/ns/c is defined twice, in a/1.yaml (line 1) and "
        "a/2.yaml (line 2); the last definition wins"
    )


def test_a_name_that_yaml_reads_as_false_is_shown_with_a_warning(
    command: DiffCommand, write: Write
) -> None:
    write("a.yaml", CONFIG.replace("name: c", "name: n") % 1)
    write("b.yaml", CONFIG.replace("name: c", "name: n") % 2)
    document = command.json("a.yaml", "b.yaml")
    assert [change["name"] for change in document["changes"]] == ["n"]
    assert document["warnings"][0] == (
        "a.yaml (line 1): metadata.name needs quotes: Kubernetes reads 'n' as true"
        " or false, and refuses the object"
    )


def test_text_that_is_not_utf_8_is_an_error(command: DiffCommand, write: Write) -> None:
    write("a/1.yaml", CONFIG % 1)
    Path("a/2.yaml").write_bytes(b"a: \xff\xfe\n")
    assert "a/2.yaml, line 1: this isn't valid UTF-8" in command.expect_error("a", "a")


def test_a_large_file_is_refused_before_it_is_read(command: DiffCommand, write: Write) -> None:
    with open("a.yaml", "wb") as file:
        file.truncate(100_000_000)
    message = command.expect_error("a.yaml", write("b.yaml", CONFIG % 1))
    limit = f"The limit for one side is {sides.MAX_BYTES:,} bytes"
    assert message == f"a.yaml is 100,000,000 bytes. {limit}. Compare it in parts"


def test_the_size_of_a_directory_is_limited(
    command: DiffCommand, write: Write, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sides, "MAX_BYTES", 100)
    write("a/1.yaml", CONFIG % 1)
    write("a/2.yaml", CONFIG % 2)
    assert "a/2.yaml is" in command.expect_error("a", "a")


def test_the_size_of_standard_input_is_limited(
    command: DiffCommand,
    write: Write,
    set_stdin: Callable[[str], None],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(sides, "MAX_BYTES", 200)
    set_stdin(CONFIG % ("x" * 200))
    assert "standard input is too large" in command.expect_error("-", write("b.yaml", CONFIG % 1))


def test_circular_links_are_refused(command: DiffCommand, write: Write) -> None:
    write("b/ok.yaml", CONFIG % 1)
    Path("b/x.yaml").symlink_to("y.yaml")
    Path("b/y.yaml").symlink_to("x.yaml")
    assert "cannot read b/x.yaml" in command.expect_error("b", "b")
    assert "cannot read b/x.yaml" in command.expect_error("b/x.yaml", "b")


def test_a_link_to_a_directory_is_left_out_with_a_warning(
    command: DiffCommand, write: Write
) -> None:
    write("a/one.yaml", CONFIG % 1)
    write("b.yaml", CONFIG % 1)
    Path("a/loop").symlink_to(".")
    document = command.json("a", "b.yaml")
    assert document["changes"] == []
    assert document["warnings"] == ["a/loop is skipped: it is a link to a directory"]


def test_a_named_pipe_in_a_directory_is_not_read(command: DiffCommand, write: Write) -> None:
    write("a/one.yaml", CONFIG % 1)
    os.mkfifo("a/two.yaml")
    assert command.expect_error("a", "a") == "a/two.yaml is neither a file nor a directory"


# Exit codes


@pytest.mark.parametrize(
    ("after", "options", "code"),
    [
        (CONFIG % 1, (), 0),
        (CONFIG % 2, (), 0),
        (CONFIG % 1, ("--detailed-exitcode",), 0),
        (CONFIG % 2, ("--detailed-exitcode",), 2),
    ],
)
def test_changes_set_the_exit_code_only_on_request(
    command: DiffCommand, write: Write, after: str, options: tuple[str, ...], code: int
) -> None:
    before = write("a.yaml", CONFIG % 1)
    assert command(before, write("b.yaml", after), *options)[0] == code


def test_suppressed_changes_are_counted_but_are_not_changes(
    command: DiffCommand, write: Write
) -> None:
    sides = write("a.yaml", CONFIG % 1), write("b.yaml", CONFIG % 2)
    rules = write("ignore.yaml", "- pointers: [/data/k]\n")
    for output in OUTPUTS:
        code, out, _ = command(*sides, "--ignore", rules, "--detailed-exitcode", "-o", output)
        assert code == 0
        assert ("1 object with only suppressed changes" in out) != (output == "json")
    summary = command.json(*sides, "--ignore", rules)["summary"]
    assert (summary["modify"], summary["suppressed"]) == (0, 1)


def test_a_secret_hidden_by_the_server_is_unknown(command: DiffCommand, write: Write) -> None:
    hidden = write("a.yaml", secret("data: {p: ++++++++}"))
    code, out, _ = command(hidden, hidden, "--detailed-exitcode")
    assert code == 2
    assert "it is unknown whether Secret/ns/s changes: Argo CD hides its values" in out
    assert command.json(hidden, hidden)["hasChanges"] is None


# JSON


FIELDS = [
    *("kind", "name", "namespace", "apiVersion", "action"),
    *("additions", "deletions", "diff", "tags", "resultKind", "file", "impact", "summary"),
    "fields",
    "notes",
    "immutableFields",
    "hookPhases",
    "isKept",
    "isForgotten",
    "isRegenerated",
    *("planText", "keepsExternalResource", "deployerKey", "cluster", "successor"),
    *("leavesNothing", "needsPruning", "emptiedDirectories", "chart"),
    "isSuppressed",
    *("isApplied", "effect", "reason", "deployer"),
]


def test_the_json_has_exactly_the_documented_fields(command: DiffCommand, write: Write) -> None:
    document = command.json(write("a.yaml", CONFIG % 1), write("b.yaml", CONFIG % 2))
    assert list(document) == ["hasChanges", "findings", "images", "changes", "summary", "warnings"]
    (change,) = document["changes"]
    assert set(change) == set(FIELDS)
    assert change["resultKind"] == "manifest"
    assert change["fields"] == [
        {"path": "data.k", "action": "modify", "old": "1", "new": "2", "oldLine": 3, "newLine": 3}
    ]
    assert document["summary"] == {
        "add": 0,
        "modify": 1,
        "delete": 0,
        "kept": 0,
        "additions": 1,
        "deletions": 1,
        "suppressed": 0,
        "unknown": 0,
    }


def test_the_json_has_both_sides_on_request(command: DiffCommand, write: Write) -> None:
    sides = write("a.yaml", CONFIG % 1), write("b.yaml", CONFIG % 2)
    (change,) = command.json(*sides, "--full")["changes"]
    assert '  k: "1"' in change["before"]
    assert '  k: "2"' in change["after"]


def test_kept_objects_are_counted_separately(command: DiffCommand, write: Write) -> None:
    annotated = (CONFIG % 1).replace(
        "namespace: ns", "namespace: ns, annotations: {helm.sh/resource-policy: keep}"
    )
    document = command.json(write("a.yaml", annotated), write("b.yaml", ""))
    assert document["summary"] | {"additions": 0, "deletions": 0} == {
        "add": 0,
        "modify": 0,
        "delete": 0,
        "kept": 1,
        "additions": 0,
        "deletions": 0,
        "suppressed": 0,
        "unknown": 0,
    }
    assert not any("deletes everything" in warning for warning in document["warnings"])


def test_deleting_everything_has_a_warning(command: DiffCommand, write: Write) -> None:
    for output in OUTPUTS:
        _, out, _ = command(write("a.yaml", CONFIG % 1), write("b.yaml", ""), "-o", output)
        assert "deletes everything" in out


# Options


def test_the_number_of_context_lines_can_be_set(command: DiffCommand, write: Write) -> None:
    sides = write("a.yaml", DEPLOYMENT % (1, 1)), write("b.yaml", DEPLOYMENT % (2, 1))
    (change,) = command.json(*sides, "--context-lines", "0")["changes"]
    lines = change["diff"].splitlines()[2:]
    assert [line[0] for line in lines] == ["@", "-", "+"]
    code, out, _ = command(*sides, "--context-lines", "0", "-o", "side-by-side")
    assert code == 0
    assert "containers" not in out


def test_a_negative_context_is_refused(command: DiffCommand, write: Write) -> None:
    path = write("a.yaml", CONFIG % 1)
    code, out, err = command(path, path, "--context-lines", "-1")
    assert (code, out) == (1, "")
    assert "--context-lines" in err
    assert "expected at least 0" in err


def test_options_choose_which_names_are_secret(command: DiffCommand, write: Write) -> None:
    sides = write("a.yaml", CONFIG % "one"), write("b.yaml", CONFIG % "two")
    assert "one" in command(*sides)[1]
    _, out, _ = command(*sides, "--mask-name", "K")
    assert "one" not in out
    assert "one" in command(*sides, "--mask-name", "*", "--show-name", "K")[1]


def test_differences_between_two_renders_are_not_changes(
    command: DiffCommand, write: Write
) -> None:
    names = ("a.yaml", "a2.yaml", "b.yaml", "b2.yaml")
    before, before_rerender, after, after_rerender = (
        write(name, CONFIG % index) for index, name in enumerate(names)
    )
    again = ("--before-rerender", before_rerender, "--after-rerender", after_rerender)
    document = command.json(before, after, *again)
    assert list_changes(document) == [("no-op", "ConfigMap/c")]
    assert document["changes"][0]["tags"] == ["non-deterministic: data.k"]


def test_fields_that_a_cluster_adds_are_not_changes(command: DiffCommand, write: Write) -> None:
    live = write("a.yaml", DEPLOYMENT % (1, 1) + "status: {readyReplicas: 1}\n")
    desired = write("b.yaml", DEPLOYMENT % (1, 1))
    assert len(command.json(live, desired)["changes"]) == 1
    assert command.json(live, desired, "--live")["changes"] == []


# Ignore rules

TWO_OBJECTS = DEPLOYMENT % (1, 1) + "---\n" + CONFIG % 1
TWO_CHANGED_OBJECTS = DEPLOYMENT % (2, 2) + "---\n" + CONFIG % 2


@pytest.mark.parametrize(
    ("rules", "modified", "suppressed"),
    [
        ("- names: [replicas]", ["Deployment/web", "ConfigMap/c"], 0),
        ("- kind: ConfigMap\n  names: [k]", ["Deployment/web"], 1),
        ("- kind: ConfigMap\n  name: other\n  names: [k]", ["ConfigMap/c", "Deployment/web"], 0),
        ("- {kind: Deployment, jq: ['.spec.template, .spec.replicas']}", ["ConfigMap/c"], 1),
        (
            "- {group: apps, pointers: [/spec/replicas], "
            "jq: ['.spec.template.spec.containers[] | select(.name == \"web\")']}",
            ["ConfigMap/c"],
            1,
        ),
        (
            "- {kind: Deployment, jq: ['.spec.template.spec.containers[-1], .spec.replicas']}",
            ["ConfigMap/c"],
            1,
        ),
        ("# nothing\n", ["ConfigMap/c", "Deployment/web"], 0),
    ],
)
def test_ignore_rules_hide_only_what_they_select(
    command: DiffCommand, write: Write, rules: str, modified: list[str], suppressed: int
) -> None:
    sides = write("a.yaml", TWO_OBJECTS), write("b.yaml", TWO_CHANGED_OBJECTS)
    document = command.json(*sides, "--ignore", write("ignore.yaml", rules))
    modified_titles = [title for action, title in list_changes(document) if action == "modify"]
    assert sorted(modified_titles) == sorted(modified)
    assert document["summary"]["suppressed"] == suppressed


@pytest.mark.parametrize(
    ("rules", "message"),
    [
        ("a: 1", "ignore.yaml:1: expected a list of rules"),
        ("- name: [", "ignore.yaml"),
        ("- name: x", "ignore.yaml:1: [0]: ignores nothing"),
        ("- names: [x]\n- kimd: x\n  names: [x]", "[1].kimd: unknown key; did you mean 'kind'?"),
        ("- names: caBundle", "ignore.yaml:1: [0].names: expected a list, found a string"),
        ("- jq:\n  - '.a['", "ignore.yaml:2: [0].jq[0]: not a jq path expression"),
        ("- jq: ['.a) | (.b']", "[0].jq[0]: not a jq path expression"),
        ("- jq: ['import \"x\" as $x; .']", "module are not available"),
        ("- pointers: [spec]", "ignore.yaml:1: [0].pointers[0]: expected a JSON pointer"),
        ("- pointers: ['']", "[0].pointers[0]: expected a JSON pointer"),
        ("- 1", "ignore.yaml:1: [0]: expected a map"),
        ("- names: [x]\n---\n- names: [y]", "ignore.yaml has more than 1 documents"),
        ("- names: [x, x: y]", "ignore.yaml:1: [0].names[1]: expected a string, found a map"),
        ('[{"kimd": "x",\t"names": ["x"]}]', "[0].kimd: unknown key"),
    ],
)
def test_an_invalid_rule_is_named_with_file_line_and_field(
    command: DiffCommand, write: Write, rules: str, message: str
) -> None:
    path = write("a.yaml", TWO_OBJECTS)
    assert message in command.expect_error(path, path, "--ignore", write("ignore.yaml", rules).name)


def test_a_directory_instead_of_a_rule_file_is_an_error(command: DiffCommand, write: Write) -> None:
    path = write("rules/a.yaml", TWO_OBJECTS)
    assert "rules is a directory" in command.expect_error(path, path, "--ignore", "rules")


def test_an_expression_that_fails_has_a_warning(command: DiffCommand, write: Write) -> None:
    sides = write("a.yaml", CONFIG % 1), write("b.yaml", CONFIG % 2)
    rules = write("ignore.yaml", "- jq: ['.data.k[].image']\n")
    document = command.json(*sides, "--ignore", rules)
    assert list_changes(document) == [("modify", "ConfigMap/c")]
    assert any(
        "fails on 1 object" in warning and "ConfigMap/ns/c" in warning
        for warning in document["warnings"]
    )


def test_an_endless_expression_is_stopped(command: DiffCommand, write: Write) -> None:
    sides = write("a.yaml", CONFIG % 1), write("b.yaml", CONFIG % 2)
    rules = write("ignore.yaml", "- jq: ['last(repeat(.))']\n")
    message = command.expect_error(*sides, "--ignore", rules)
    assert "didn't finish on ConfigMap/ns/c" in message


def test_expressions_do_not_round_large_numbers(command: DiffCommand, write: Write) -> None:
    big = DEPLOYMENT.replace("%s", "9007199254740993", 1) % 1
    sides = write("a.yaml", big), write("b.yaml", big.replace("993", "992"))
    rules = write("ignore.yaml", "- jq: [.metadata.labels]\n")
    assert list_changes(command.json(*sides, "--ignore", rules)) == [("modify", "Deployment/web")]


# Secrets

CANARIES = ("s3cr3t", "aHVudGVy", "czNjcjN0", "hunter2", "ghp_canary")


def encode_base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def secret(fields: str, metadata: str = "") -> str:
    head = "apiVersion: v1\nkind: Secret\nmetadata: {name: s, namespace: ns"
    return f"{head}{metadata}}}\n{fields}"


APPLIED = ", annotations: {kubectl.kubernetes.io/last-applied-configuration: '%s'}"
DOCKER = "type: kubernetes.io/dockerconfigjson\ndata:\n  .dockerconfigjson: "
IN_LIST = secret("data: {p: czNjcjN0}").replace("\n", "\n  ")
CASES = {
    "changed value": (secret("data: {p: czNjcjN0}"), secret("data: {p: aHVudGVyMg==}")),
    "longer value": (
        secret("data: {p: czNjcjN0}"),
        secret(f"data: {{p: {encode_base64('s3cr3t' * 50)}}}"),
    ),
    "last applied configuration": (
        secret("data: {}", APPLIED % '{"data":{"p":"czNjcjN0"}}'),
        secret("data: {}", APPLIED % '{"data":{"p":"aHVudGVy'),
    ),
    "docker config": (
        secret(DOCKER + encode_base64('{"auths": {"h": "s3cr3t"}}')),
        secret(DOCKER + "e30="),
    ),
    "data to stringData": (secret("data: {p: czNjcjN0}"), secret("stringData: {p: hunter2}")),
    "changed key": (secret("data: {tls.key: czNjcjN0}"), secret("data: {ca.crt: aHVudGVyMg==}")),
    "repeated key": (
        secret("stringData: {p: s3cr3t, p: other}"),
        secret("stringData: {p: hunter2, p: s3cr3t}"),
    ),
    "in a list": (
        f"apiVersion: v1\nkind: List\nitems:\n- {IN_LIST}",
        secret("data: {p: aHVudGVyMg==}"),
    ),
}


@pytest.mark.parametrize("output", OUTPUTS)
@pytest.mark.parametrize("case", CASES)
def test_a_secret_is_in_no_output(
    command: DiffCommand, write: Write, case: str, output: str
) -> None:
    before, after = CASES[case]
    sides = write("a.yaml", before), write("b.yaml", after)
    rules = write("ignore.yaml", "- jq: ['.data[][]', .metadata.labels]\n")
    for options in ((), ("--full",), ("--ignore", rules)):
        code, out, err = command(*sides, "-o", output, "--detailed-exitcode", *options)
        assert code == 2
        assert "Secret" in out
        assert [canary for canary in CANARIES if canary in out + err] == []


def test_masks_have_the_same_width_for_every_secret(command: DiffCommand, write: Write) -> None:
    before = write("a.yaml", secret("data: {p: czNjcjN0}"))
    outputs = {
        command(before, write("b.yaml", secret(f"data: {{p: {encode_base64('x' * size)}}}")))[1]
        for size in (1, 3, 300)
    }
    assert len(outputs) == 1


def test_the_same_value_in_data_and_string_data_is_not_a_change(
    command: DiffCommand, write: Write
) -> None:
    sides = (
        write("a.yaml", secret("data: {p: czNjcjN0}")),
        write("b.yaml", secret("stringData: {p: s3cr3t}")),
    )
    assert command.json(*sides)["changes"] == []


@pytest.mark.parametrize(
    "broken",
    [
        "data: {p: czNjcjN0",
        "data: czNjcjN0: s3cr3t",
        "data:\n  p: czNjcjN0\n q: s3cr3t",
        "data: !!python/object/apply:os.system [s3cr3t]",
        "data: {p: *s3cr3t}",
        "---\ns3cr3t",
        "---\n- s3cr3t\n",
        "---\ns3cr3t: czNjcjN0\n",
    ],
)
def test_a_secret_that_cannot_be_parsed_is_not_quoted(
    command: DiffCommand, write: Write, broken: str, caplog: pytest.LogCaptureFixture
) -> None:
    write("a/ok.yaml", CONFIG % 1)
    write("a/s.yaml", secret(broken))
    message = command.expect_error("a", "a")
    assert "a/s.yaml" in message
    assert [canary for canary in CANARIES[1:] if canary in message + caplog.text] == []


def test_errors_do_not_contain_a_token_from_an_address(command: DiffCommand) -> None:
    message = command.expect_error("https://u:ghp_canary@host/r.git", "b.yaml")
    assert message.startswith("https://***@host/r.git not found.")


# Markdown and HTML


def test_markdown_fits_the_size_limit_and_counts_omitted_parts(
    command: DiffCommand, write: Write
) -> None:
    before = "---\n".join(
        (CONFIG % ("x" * 900 + str(index))).replace("name: c", f"name: c{index}")
        for index in range(300)
    )
    sides = write("a.yaml", before), write("b.yaml", before.replace("xxx", "yyy"))
    _, out, _ = command(*sides, "-o", "markdown")
    assert len(out) <= 65_536
    assert out.startswith("**300 modified")
    assert out.count("<details>") == out.count("</details>") > 10
    assert "diffs left out to fit the comment" in out


def test_a_table_of_long_names_leaves_room_for_diffs(command: DiffCommand, write: Write) -> None:
    before = "---\n".join(
        (CONFIG % "x").replace("name: c", f"name: {'n' * 240}{index}") for index in range(300)
    )
    after = "\n".join(
        line.replace("x", f"y{index}") for index, line in enumerate(before.split("\n"))
    )
    _, out, _ = command(write("a.yaml", before), write("b.yaml", after), "-o", "markdown")
    assert len(out) <= 65_536
    rows = out.count("modified | +")
    assert 100 < rows < 200
    assert f"| and {300 - rows} more | | | |" in out
    assert out.count("<details>") > 10


def test_content_cannot_close_its_fence_or_cell(command: DiffCommand, write: Write) -> None:
    evil = "```\\n</details>|<script>@everyone"
    after = (CONFIG % evil).replace("name: c", 'name: "a|b`<script>@x"')
    _, out, _ = command(write("a.yaml", ""), write("b.yaml", after), "-o", "markdown")
    outside = out.split("````")[0::2]
    assert len(outside) == 2
    assert not any("<script>" in text.replace("'<script>", "") for text in outside)
    assert "@x" not in outside[0].split("<summary>")[1]


def test_unchanged_list_items_are_not_marked_as_removed(command: DiffCommand, write: Write) -> None:
    pod = "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{args: [%s]}]}}"
    sides = (
        write(name, pod % f"--one, {two}, --three") for name, two in (("a", "--two"), ("b", "--2"))
    )
    _, out, _ = command(*sides, "-o", "markdown")
    diff = out.split("```diff\n")[1].split("\n```")[0].split("\n")
    assert [line for line in diff if line[0] in "+-"] == [
        "--- Pod/p (current)",
        "+++ Pod/p (proposed)",
        "-    - --two",
        "+    - --2",
    ]
    assert {"     - --one", "     - --three"} <= set(diff)


def test_all_text_of_the_html_page_is_escaped(command: DiffCommand, write: Write) -> None:
    after = (CONFIG % "<script>alert(1)</script>").replace(
        "name: c", "name: '<img src=x onerror=alert(1)>'"
    )
    name = write("<b>.yaml", "").name
    _, out, _ = command(name, write("b.yaml", after), "-o", "html")
    tags = set(re.findall(r"<(\w+)", out))
    assert {"ins", "table"} <= tags
    assert tags.isdisjoint({"script", "img", "b"})
    assert "&lt;script&gt;" in out


# Terminal


def test_dangerous_changes_come_first_and_label_changes_last(
    command: DiffCommand, write: Write
) -> None:
    def render(version: int, *manifests: str) -> str:
        label = f"namespace: ns, labels: {{helm.sh/chart: web-{version}}}"
        return "---\n".join([(CONFIG % 1).replace("namespace: ns", label), *manifests])

    removed = (CONFIG % 1).replace("name: c", "name: gone")
    before = write("a.yaml", render(1, DEPLOYMENT % (1, 1), removed))
    new = DEPLOYMENT.replace("name: web", "name: new") % (1, 1)
    after = write("b.yaml", render(2, DEPLOYMENT % (2, 1), new.replace("web:1", "a/b:1")))
    _, out, _ = command(before, after)
    rows = [line.split()[:2] for line in out.split("\n\n")[0].splitlines()[1:]]
    assert rows == [
        ["ConfigMap/ns/gone", "deleted"],
        ["Deployment/ns/web", "modified"],
        ["Deployment/ns/new", "added"],
        ["ConfigMap/ns/c", "modified"],
    ]


def test_equal_label_changes_of_many_objects_are_shown_once(
    command: DiffCommand, write: Write
) -> None:
    def render(version: int) -> str:
        label = f"namespace: ns, labels: {{helm.sh/chart: web-{version}}}"
        bare = (CONFIG % 1).replace("namespace: ns", label)
        return "---\n".join(bare.replace("name: c", f"name: c{index}") for index in range(9))

    sides = write("a.yaml", render(1)), write("b.yaml", render(2))
    for output in ("table", "markdown"):
        _, out, _ = command(*sides, "-o", output)
        assert out.count("+    helm.sh/chart: web-2") == 1
        assert "The same in 8 other objects: ConfigMap/c1, " in out
        assert "ConfigMap/ns/c8" in out
    assert command(*sides, "-o", "unified")[1].count("+    helm.sh/chart: web-2") == 9


def test_a_large_diff_is_cut_but_counted_completely(command: DiffCommand, write: Write) -> None:
    text = "".join(f"line {index}\\n" for index in range(5000))
    sides = write("a.yaml", CONFIG % ""), write("b.yaml", CONFIG % text)
    for output in ("table", "side-by-side", "html"):
        _, out, _ = command(*sides, "-o", output)
        assert re.search(r"… [0-9],[0-9]{3} more lines", out)
        assert "+5001 -1 lines" in out
        assert "line 4999" not in out
    assert "line 4999" in command(*sides, "-o", "unified")[1]


@pytest.mark.parametrize("output", ["table", "unified", "side-by-side"])
def test_control_characters_in_content_are_escaped(
    command: DiffCommand, write: Write, output: str
) -> None:
    manifest = (CONFIG % "\\e[31m\\u202e").replace("name: c", 'name: "\\e[2J\\u202ec"')
    before = write("a.yaml", manifest)
    after = write("b.yaml", manifest.replace("[31m", "[32m"))
    _, out, _ = command(before, after, "-o", output)
    assert "ConfigMap" in out
    assert "\x1b" not in out
    assert "\u202e" not in out


def test_the_side_by_side_view_fits_the_terminal(
    command: DiffCommand, write: Write, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.delenv("NO_COLOR")
    monkeypatch.setenv("COLUMNS", "61")
    sides = write("a.yaml", CONFIG % ("long " * 40)), write("b.yaml", CONFIG % ("other " * 40))
    _, out, _ = command(*sides, "-o", "side-by-side")
    plain = re.sub(r"\x1b\[[0-9;]*m", "", out)
    assert plain != out
    assert max(len(line) for line in plain.splitlines() if " | " in line) == 61


@pytest.fixture(autouse=True)
def _clean_terminal_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("FORCE_COLOR", "COLUMNS", "TTY_COMPATIBLE"):
        monkeypatch.delenv(name, raising=False)


def test_objects_of_two_api_groups_are_distinguished(command: DiffCommand, write: Write) -> None:
    route = "apiVersion: %s/v1\nkind: Route\nmetadata: {name: r, namespace: ns}\n"
    sides = write("a.yaml", route % "one.test"), write("b.yaml", route % "two.test")
    _, out, _ = command(*sides)
    assert "Route/ns/r (one.test/v1) deleted" in out
    assert "Route/ns/r (two.test/v1) added" in out
