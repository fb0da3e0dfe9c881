"""Generate plans whose truth is known, and check each statement of their reports against it.

A `World` maps (cluster, object) to an edit. The checks read the sentences as a person would: each
one must hold for every object and every cluster that it names.
"""

import re
from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from functools import cached_property
from random import Random

import pytest

from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.finding import Check, Finding, Severity
from foretell.model.invocation import Status
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.results.evidence import Evidence
from foretell.model.results.update import Update
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.state import TargetState
from foretell.model.verdict import evaluate_findings
from foretell.prose import ObjectKey, compose
from foretell.reasons import Reason
from foretell.report.diffs.diff_groups import DiffGroup
from foretell.report.layout import ReportLayout
from foretell.report.markdown.check_text import format_plan_text
from foretell.report.markdown.commit import format_commit_comment
from tests.support.report.commits import UNAFFECTED, update
from tests.support.report.golden_plans import (
    Scenario,
    make_change,
    make_deletion,
    make_invocation,
    make_result,
    make_target,
)

ENVIRONMENTS = {
    "dev": ["dev"],
    "staging": ["staging-eu", "staging-us"],
    "production": [f"prod-frankfurt-{number}" for number in range(8)],
}
CLUSTERS = [cluster for clusters in ENVIRONMENTS.values() for cluster in clusters]
IMAGE = "spec:\n  template:\n    spec:\n      containers:\n      - name: app\n        image: %s\n"
LABEL = "metadata:\n  labels:\n    helm.sh/chart: %s\n"
WORKLOAD_EDITS = ["image 1.1", "image 1.2", "replicas 3", "replicas 0", "add", "delete", "label"]
EDITS_BY_TITLE = {
    "Deployment/shop/web": WORKLOAD_EDITS,
    "Deployment/shop/api": WORKLOAD_EDITS,
    "Service/shop/web": ["add", "delete", "label", "refused"],
    "Ingress/shop/web": ["add", "delete", "label"],
    "ConfigMap/shop/flags": ["mode b", "mode c", "delete"],
    "ConfigMap/blog/flags": ["mode b", "mode c", "add"],
}
WORDS_BY_EDIT = {
    "image 1.1": ("→ 1.1", "+        image: {name}:1.1"),
    "image 1.2": ("→ 1.2", "+        image: {name}:1.2"),
    "replicas 3": ("to `3`", "+  replicas: 3"),
    "replicas 0": ("to `0`", "+  replicas: 0"),
    "mode b": ("to `b`", "+  mode: b"),
    "mode c": ("to `c`", "+  mode: c"),
    "refused": ("to `None`", "+  clusterIP: None"),
    "add": (" added", "+new: true"),
}
"""What a row of the table and a diff must contain."""
EDITS_BY_CLAIM = {
    r"(?:is|are) added": {"add"},
    r"(?:is|are) deleted|^Deletes": {"delete"},
    r"scaled to 0|replicas 2 → 0": {"replicas 0"},
    r"replicas 2 → 3": {"replicas 3"},
    r"mode a → b": {"mode b"},
    r"mode a → c": {"mode c"},
    r"[Ww]ill fail|clusterIP": {"refused"},
}
OBJECT = re.compile(r"\b(Deployment|Service|Ingress|ConfigMap) `?(?:(\w+)/)?(\w+)")


def make_edit(title: str, edit: str, cluster: str) -> ResourceChange:
    """Return a change whose unchanged lines depend on the cluster and on the object."""
    name = title.rpartition("/")[2]
    random = Random(f"{cluster} {title}")

    def edit_value(template: str, old: object, new: object) -> ResourceChange:
        *parents, line = template.splitlines(keepends=True)
        indent = line[: -len(line.lstrip())]
        keys = ("a", "b", "y", "z")
        a, b, y, z = (f"{indent}{key}: {random.choice('xxxv')}\n" for key in keys)
        return update(title, "".join([*parents, a, b, line, y, z]), old, new)

    match edit.split():
        case ["image", version]:
            return edit_value(IMAGE, f"{name}:1.0", f"{name}:{version}")
        case ["replicas", count]:
            return edit_value("spec:\n  replicas: %s\n", 2, count)
        case ["mode", mode]:
            return edit_value("data:\n  mode: %s\n", "a", mode)
        case ["label"]:
            return edit_value(LABEL, "shop-1.0.0", "shop-2.0.0")
        case ["refused"]:
            return edit_value("spec:\n  clusterIP: %s\n", "10.0.0.1", "None")
        case ["add"]:
            return make_change(Action.ADD, title, "", "new: true\n")
        case _:
            return make_deletion(title)


@dataclass(frozen=True)
class World:
    """The edits by (cluster, title), and the clusters that fail in part or completely."""

    edits: Mapping[tuple[str, str], str]
    unknown: Set[str] = frozenset()
    errored: Set[str] = frozenset()

    @cached_property
    def report(self) -> CommitReport:
        targets = [
            self._make_target(environment, cluster)
            for environment, clusters in ENVIRONMENTS.items()
            for cluster in clusters
        ]
        # All clusters read a Chart.yaml with a new version, whether or not they get it.
        ids = tuple(target.id for target in targets)
        file = ChangedFile(
            "Chart.yaml", Coverage.PLANNED, ids, updates=(Update("shop", "1.0.0", "2.0.0"),)
        )
        return CommitReport("04e7f92", (Scenario(targets, name="shop").report(),), (file,))

    @cached_property
    def layout(self) -> ReportLayout:
        return ReportLayout(self.report)

    def _make_target(self, environment: str, cluster: str) -> TargetState:
        edits = {title: edit for (where, title), edit in self.edits.items() if where == cluster}
        if cluster in self.errored:
            invocation = make_invocation(status=Status.ERRORED, message="it's broken")
            return make_target(environment, cluster, invocation)
        if not edits and cluster not in self.unknown:
            return make_target(environment, cluster, UNAFFECTED)

        changes = [assess_change(make_edit(*pair, cluster)) for pair in edits.items()]
        findings = tuple(
            Finding.of(Severity.FAILS, Check.IMMUTABLE_FIELD, key, compose(t"{key.short}: no"))
            for key in (ObjectKey.parse(title) for title in edits if edits[title] == "refused")
        )
        result = replace(make_result("manifest", *changes), findings=findings)
        result = replace(result, has_changes=bool(changes) or None)
        invocation = make_invocation(result, verdicts=evaluate_findings([result]))
        if cluster in self.unknown:
            evidence = Evidence(diagnostics=(Diagnostic(Reason.NOT_FETCHED, "no answer"),))
            invocation = replace(invocation, evidence=evidence)
        return make_target(environment, cluster, invocation)

    def read_clusters(self, text: str) -> set[str]:
        """Return the clusters that a text names or counts. A count must be spelled out."""
        if count := re.search(r"(\d+) clusters(?: \(set \d+\))?", text):
            items = self.layout.folds[-1].items
            lists = dict(re.split(r"(?: with.* changes)?: ", item) for item in items)
            clusters = self.read_clusters(lists[count[0]])
            assert len(clusters) == int(count[1])
            return clusters

        words = set(re.findall(r"[\w-]+", text))
        meant = (ENVIRONMENTS[word] for word in words & ENVIRONMENTS.keys())
        return words.intersection(CLUSTERS).union(*meant)

    def read_pairs(self, objects: str, place: str) -> Iterator[tuple[str, str]]:
        """Yield each (cluster, title) of a statement. Only the headline may have its place."""
        clusters = self.read_clusters(place) or self.read_clusters(self.layout.headline.text)
        objects = objects.replace("flags in blog and shop", "blog/flags, ConfigMap shop/flags")
        for kind, namespace, name in OBJECT.findall(objects):
            for cluster in clusters:
                pattern = re.compile(f"{kind}/{namespace or '.*'}/{name}")
                titles = [t for where, t in self.edits if where == cluster and pattern.fullmatch(t)]
                assert len(titles) == 1, f"on {cluster}, `{objects}` stands for {titles}"
                yield cluster, titles[0]

    def check_claims(self, text: str, pairs: Set[tuple[str, str]]) -> None:
        for pattern, edits in EDITS_BY_CLAIM.items():
            if re.search(pattern, text):
                assert {self.edits[pair] for pair in pairs} <= edits, text


def generate_world(seed: int) -> World:
    random = Random(seed)
    choices = [[cluster] for cluster in CLUSTERS[:4]] + [*ENVIRONMENTS.values(), CLUSTERS]
    choices += [CLUSTERS[:-1], CLUSTERS[1:-2]]
    common = random.choice(choices)
    errored = set(random.choice(choices[:6])) if random.random() < 0.15 else set()
    unknown = set(random.choice(choices)) - errored if random.random() < 0.2 else set()

    edits = {}
    for title in random.sample(sorted(EDITS_BY_TITLE), random.choice([0, 1, 1, 2, 2, 3, 4, 6])):
        for _ in range(random.choice([1, 1, 2])):
            edit = random.choice(EDITS_BY_TITLE[title])
            clusters = common if random.random() < 0.6 else random.choice(choices)
            edits |= {(cluster, title): edit for cluster in clusters if cluster not in errored}
    return World(edits, unknown, errored)


def check_headline(world: World, headline: str) -> None:
    text, suffix, *_ = *re.split(r" \((?!set)", headline), ""
    clauses = split_clauses(text)
    lead = clauses[0]
    assert not re.search("other object|more", text)
    if lead == "No changes":
        assert not any([world.edits, world.unknown, world.errored])
    elif "can't be rendered" in lead:
        assert world.read_clusters(lead) <= world.errored
    elif lead.startswith("Can't tell"):
        assert world.read_clusters(lead) <= world.unknown
        assert not world.edits
    elif "will fail" in lead:
        world.check_claims(lead, set(world.read_pairs(lead, lead)))
    elif lead.startswith(("Chart", "Image")):
        check_version(world, lead, check_clauses(world, clauses[1:], lead))
    else:
        assert check_clauses(world, clauses, text) == world.edits.keys(), headline

    if count := re.search(r"(\d+) other problem", suffix):
        problems = [line for line in world.layout.alerts if line.label in ("Error", "Will fail")]
        assert int(count[1]) == len(problems) - 1
    if world.errored or "refused" in world.edits.values():
        assert re.search("will fail|can't be rendered", lead)
    elif world.unknown and world.edits:
        assert suffix == "partly unknown)"


def split_clauses(text: str) -> list[str]:
    return re.split(r", (?:and )?(?=[A-Z\d])", text)


def check_clauses(world: World, clauses: Sequence[str], default_place: str) -> set[tuple[str, str]]:
    """Return the edits that the clauses name or count. One without a place has the last one's."""
    stated = set()
    clusters = world.read_clusters(default_place)
    is_sum = " across " in default_place
    for clause in clauses:
        count = re.match(
            r"(\d+) (\w+)(?:, including ([^,]+(?:, [^,]+)*?),)? ((?:are|ch).*)", clause
        )
        if own_clusters := world.read_clusters(count[4] if count else clause):
            clusters, is_sum = own_clusters, " across " in clause
        place = " ".join(clusters)
        if count is None:
            pairs = set(world.read_pairs(clause, place))
        else:
            pairs = check_count(world, int(count[1]), count[2], count[4])
            assert {cluster for cluster, _ in pairs} == clusters, clause
            assert is_sum or len(pairs) == int(count[1]) * len(clusters), clause
            if example := count[3]:
                own_place = example if world.read_clusters(example) else place
                assert set(world.read_pairs(example, own_place)) <= pairs
        world.check_claims(clause, pairs)
        stated |= pairs
    return stated


def check_count(world: World, count: int, noun: str, predicate: str) -> set[tuple[str, str]]:
    """Return the counted edits: all those that the predicate is about, on any cluster."""
    own_clauses = {"are deleted": "delete", "are scaled": "replicas 0", "are added": "add"}
    wanted = {edit for start, edit in own_clauses.items() if predicate.startswith(start)}
    wanted = wanted or set(world.edits.values()) - set(own_clauses.values())
    pairs = {pair for pair, edit in world.edits.items() if edit in wanted}

    keys = {world.layout.destinations.identify(ObjectKey.parse(title)) for _, title in pairs}
    assert len(keys) == count
    if noun == "images":
        assert all(world.edits[pair].startswith("image") for pair in pairs)
    elif noun != "objects":
        assert all(noun.startswith(key.kind) for key in keys)
    if field := re.match(r"change `(\w+)`", predicate):
        start = field[1].replace("labels", "label")
        assert all(world.edits[pair].startswith(start) for pair in pairs)
    return pairs


def check_version(world: World, lead: str, losses: Set[tuple[str, str]]) -> None:
    """The named clusters get the version. Only a chart may change more, and only on those."""
    edit = "label" if lead.startswith("Chart") else f"image {lead.partition('→ ')[2][:3]}"
    clusters = world.read_clusters(lead)
    for cluster in clusters:
        titles = {
            title for (where, title), one in world.edits.items() if (where, one) == (cluster, edit)
        }
        assert titles, f"{cluster} doesn't get it: {lead}"
        if edit != "label":
            assert {f"Deployment/shop/{name}" for name in re.findall(r"`(\w+)`", lead)} <= titles

    others = {pair for pair, one in world.edits.items() if one != edit}
    assert edit == "label" or not others, lead
    assert {cluster for cluster, _ in others} <= clusters, lead
    assert losses == {pair for pair in others if world.edits[pair] in ("delete", "replicas 0")}


def check_alerts(world: World) -> set[tuple[str, str]]:
    """Return the deleted objects that the alerts name."""
    deleted = set()
    for line in world.layout.alerts:
        if line.label in ("Error", "Unknown"):
            assert world.read_clusters(line.place) <= (
                world.errored if line.label == "Error" else world.unknown
            )
            continue
        pairs = set(world.read_pairs(line.text, line.place))
        world.check_claims(str(line), pairs)
        if line.label == "Deletes":
            deleted |= pairs
    return deleted


def check_lines(world: World, diff: DiffGroup, cluster: str, title: str) -> None:
    """Each line of a diff, changed or not, is a line of the object on that cluster."""
    own_diff = make_edit(title, world.edits[cluster, title], cluster).diff
    for hunk in diff.patch.hunks:
        assert "\n".join(hunk.rows) in own_diff, f"{title} on {cluster}:\n{diff.diff}"


def check_diffs(world: World) -> set[tuple[str, str]]:
    """Return the objects that a diff shows, or that only get a new label."""
    shown = set()
    for diff in world.layout.diffs:
        for text in (diff.title, *diff.others):
            for cluster, title in world.read_pairs(text, text):
                _, line = WORDS_BY_EDIT[world.edits[cluster, title]]
                assert line.format(name=title.rpartition("/")[2]) in diff.diff, text
                check_lines(world, diff, cluster, title)
                shown.add((cluster, title))

    title, items = world.layout.folds[1]
    relabeled = {pair for item in items for pair in world.read_pairs(item, item)}
    assert {world.edits[pair] for pair in relabeled} <= {"label"}
    names = {match[0] for item in items for match in OBJECT.finditer(item)}
    assert title.startswith(f"In {len(names)} object")
    return shown | relabeled


def check_sections(world: World, text: str) -> None:
    """Each line in a section of a check is true on each cluster that its heading names."""
    for section in f"\n{text}".split("\n### ")[1:]:
        heading, *lines = section.splitlines()
        for cluster in set(re.findall(r"[\w-]+", heading)).intersection(CLUSTERS):
            edits = (pair for pair in world.edits.items() if pair[0][0] == cluster)
            own = "".join(make_edit(title, edit, cluster).diff for (_, title), edit in edits)
            assert all(f"\n{line}\n" in own for line in lines if line.startswith(" ")), section


@pytest.mark.parametrize(
    "first_seed",
    [0, pytest.param(100, marks=pytest.mark.slow), pytest.param(200, marks=pytest.mark.slow)],
)
def test_each_statement_is_true(first_seed: int) -> None:
    for world in map(generate_world, range(first_seed, first_seed + 100)):
        layout = world.layout
        check_headline(world, layout.headline.text)

        for row in layout.changes:
            for pair in world.read_pairs(row.sentence, row.where):
                assert WORDS_BY_EDIT[world.edits[pair]][0] in row.sentence, row

        named = check_alerts(world) | check_diffs(world)
        assert named == world.edits.keys(), format_commit_comment(world.report)

        for diff in layout.all_diffs:  # those of the RFC's comment and of the checks
            shared = diff.changes[0]
            for rollup in shared.targets:
                title = shared.variants[rollup.target.id].change.title
                check_lines(world, diff, rollup.target.resource_name, title)
        check_sections(world, format_plan_text(layout.groups, limit=1_000_000))

        unchanged = world.read_clusters(layout.footer)
        assert unchanged.isdisjoint(cluster for cluster, _ in world.edits)
        assert not (unchanged and (world.unknown or world.errored))


def test_a_version_is_not_claimed_for_a_cluster_that_only_reads_its_file() -> None:
    world = World({("staging-eu", "Service/shop/web"): "label"})

    headline = world.layout.headline.text

    assert headline == "Chart `shop` 1.0.0 → 2.0.0 on staging-eu"
    with pytest.raises(AssertionError, match="dev doesn't get it"):
        check_headline(world, headline.replace("staging-eu", "dev"))


def test_one_version_in_two_images_is_not_called_another_change() -> None:
    world = World({("dev", f"Deployment/shop/{name}"): "image 1.1" for name in ("web", "api")})
    assert world.layout.headline.text == "Images `api` and `web` 1.0 → 1.1 on dev"


@pytest.mark.parametrize(
    ("true", "false"), [("3", "4"), ("objects", "Services"), ("dev and ", ""), ("dev", "staging")]
)
def test_a_wrong_count_is_noticed(true: str, false: str) -> None:
    places = {
        "Service/shop/web": "dev",
        "Ingress/shop/web": "dev",
        "Deployment/shop/web": "staging-eu",
    }
    world = World({(cluster, title): "add" for title, cluster in places.items()})

    headline = world.layout.headline.text

    assert headline == "3 objects are added across dev and staging-eu"
    with pytest.raises(AssertionError):
        check_headline(world, headline.replace(true, false))
