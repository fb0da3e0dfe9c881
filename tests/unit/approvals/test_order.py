"""The order of applies: by environments, and as declared for Atlantis or Terramate."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import permutations
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.approvals.order import ApplyOrder, OrderedStack
from foretell.approvals.order_summary import summarize_order
from foretell.approvals.schedule import Graph, list_reachable, sort_stacks
from foretell.discovery.terraform.order import read_entries
from foretell.kubernetes.sources.files.both_revisions import RevisionTree
from foretell.model.inputs.apply_order import EnvironmentOrder, OrderEntry, OrderSettings


def make_order(
    names: Iterable[str],
    *,
    listed: Sequence[str] = (),
    upstreams: Graph | None = None,
    entries: tuple[OrderEntry, ...] = (),
    removed: Sequence[str] = (),
) -> ApplyOrder:
    """Order stacks with names such as `db@prod`, where `db` is the directory, or just `prod`."""
    stacks = {}
    for name in names:
        directory, _, environment = name.rpartition("@")
        stacks[name] = OrderedStack(
            directory, environment, directory=directory, is_removed=name in removed
        )
    environments = EnvironmentOrder.from_names(listed, [one.environment for one in stacks.values()])
    settings = OrderSettings(environments, entries, base_entries=entries)
    return ApplyOrder.from_settings(stacks, upstreams or {}, settings)


def list_waits(order: ApplyOrder, changed: Iterable[str] | None = None) -> set[str]:
    """Return a text such as `a < b` for each pair of changed stacks in which `b` waits."""
    names = set(changed or order.stacks)
    graph = order.sequence(names)
    return {f"{one} < {name}" for name in names for one in list_reachable([name], graph) & names}


def summarize(order: ApplyOrder) -> list[str]:
    return list(summarize_order(order, order.stacks, str))


@pytest.mark.parametrize("production", ["prod", "live", "Production EU", "prd2", "euProd", "PROD"])
@pytest.mark.parametrize(
    "other",
    ["nonprod", "non-prod", "NonProd", "pre-prod", "pre_prod", "pre-live", "live-qa", "tools"],
)
def test_production_waits_for_any_other_name(other: str, production: str) -> None:
    assert list_waits(make_order([production, other])) == {f"{other} < {production}"}


@pytest.mark.parametrize(
    ("names", "listed", "expected"),
    [
        ("prod-eu prod-us live", "", "live, prod-eu and prod-us in parallel"),
        ("eu us", "", "eu and us in parallel"),
        ("non-prod staging", "", "non-prod and staging in parallel"),
        ("prod pre_prod staging dev", "", "dev, then staging, then pre_prod, then prod"),
        ("dev qa tools prod", "", "first dev and tools; qa after dev; prod after qa and tools"),
        ("prod dr", "prod dr", "prod, then dr"),
        ("prod dr tools", "prod dr", "tools, then prod, then dr"),
        ("prod-eu prod-us canary", "prod-us canary", "prod-us, then canary, then prod-eu"),
        ("canary us tools", "canary us", "canary and tools, then us"),
        ("us tools prod", "canary us", "tools and us, then prod"),
        ("dev staging prod", "staging prod", "dev, then staging, then prod"),
        ("eu-prod eu-staging us", "eu-* us", "eu-staging, then eu-prod, then us"),
    ],
)
def test_the_order_of_environments(names: str, listed: str, expected: str) -> None:
    order = make_order(names.split(), listed=listed.split())
    assert summarize(order) == [f"Apply order: {expected}."]


def test_a_repository_of_all_environments_is_not_production() -> None:
    order = EnvironmentOrder.from_names([], ["infra-live", "prod"], repository="infra-live")
    assert order.precedes("infra-live", "prod")


def test_a_destruction_in_production_waits_too() -> None:
    names = "db@staging", "db@prod"
    order = make_order(names, removed=names)

    assert list_waits(order) == {"db@staging < db@prod"}
    assert summarize(order) == ["Apply order: staging, then prod."]


def test_production_overtakes_only_the_stacks_that_depend_on_it() -> None:
    order = make_order(["app@dev", "dns@staging", "dns@prod"], upstreams={"app@dev": ["dns@prod"]})
    assert "dns@staging < dns@prod" in list_waits(order)


def test_one_environment_has_no_order_to_state() -> None:
    assert summarize(make_order(["db@prod", "web@prod"])) == []


def test_only_the_changed_environments_are_awaited() -> None:
    graph = make_order(["staging", "tools", "prod"]).sequence(["tools", "prod"])
    assert graph["prod"] == {"tools"}


def test_a_dependency_outranks_only_the_environments_that_it_contradicts() -> None:
    names = "web@staging", "db@staging", "dns@prod"
    order = make_order(names, upstreams={"web@staging": ["dns@prod"]})

    assert list_waits(order) == {
        "db@staging < dns@prod",
        "dns@prod < web@staging",
        "db@staging < web@staging",
    }
    assert "depend on dns@prod" in summarize(order)[0]


@pytest.mark.parametrize(
    ("earlier", "production", "is_precursor"),
    [
        (("db", "database"), ("db", "database"), True),
        (("pilot-db", "live/pilot/db"), ("db", "live/live/db"), True),
        (("pilot", "pilot"), ("shop", "live"), True),
        (("db-pilot", "database"), ("db-live", "database"), True),
        (("pilot-db", "live/pilot/db"), ("dns", "live/live/dns"), False),
        (("north", "tenant"), ("south", "tenant"), False),
    ],
)
def test_a_precursor_has_the_same_deployment_apart_from_its_environment(
    earlier: tuple[str, str], production: tuple[str, str], is_precursor: bool
) -> None:
    stacks = {
        name: OrderedStack(deployment, name, directory=directory)
        for name, (deployment, directory) in {"pilot": earlier, "live": production}.items()
    }
    order = ApplyOrder(stacks)

    assert order.list_precursors("live") == (["pilot"] if is_precursor else [])
    assert order.list_precursors("pilot") == []


ENVIRONMENTS = ("dev", "staging", "tools", "canary", "prod", "live")
STACKS = [f"{directory}@{name}" for directory in ("a", "b") for name in ENVIRONMENTS]


@given(
    listed=st.lists(st.sampled_from(ENVIRONMENTS), unique=True),
    pairs=st.lists(st.sampled_from(list(permutations(STACKS, 2))), max_size=6),
    positions=st.permutations(STACKS),
)
def test_any_order_has_no_cycle_and_keeps_its_dependencies(
    listed: list[str], pairs: list[tuple[str, str]], positions: list[str]
) -> None:
    upstreams: dict[str, list[str]] = {}
    for pair in pairs:
        first, second = sorted(pair, key=positions.index)
        upstreams.setdefault(second, []).append(first)

    order = make_order(STACKS, listed=listed, upstreams=upstreams)
    sequence = sort_stacks(order.sequence(STACKS))

    for name, earlier in upstreams.items():
        assert all(sequence.index(one) < sequence.index(name) for one in earlier)
    for first, second in () if pairs else permutations(STACKS, 2):
        if order.environments.precedes(first[2:], second[2:]):
            assert sequence.index(first) < sequence.index(second)


# Declared orders


def declare(root: Path, files: Mapping[str, str], names: Sequence[str], **options) -> ApplyOrder:
    code = {f"{name.partition('@')[0]}/main.tf": "" for name in names}
    for path, text in {**code, **files}.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    return make_order(names, entries=read_entries(RevisionTree(root)), **options)


def atlantis(*projects: str) -> dict[str, str]:
    return {"atlantis.yaml": "version: 3\nprojects:\n" + "".join(f"- {{{p}}}\n" for p in projects)}


def terramate(**bodies: str) -> dict[str, str]:
    return {
        f"{directory.replace('_', '/')}/stack.tm.hcl": f"stack {{\n{body}\n}}\n"
        for directory, body in bodies.items()
    }


WEIR_FIRST = [
    atlantis("name: w, dir: weir", "dir: ./sluice, depends_on: [w]"),
    atlantis("dir: weir", "dir: sluice, execution_order_group: 1"),
    atlantis("dir: weir, execution_order_group: -1", "dir: sluice"),
    atlantis(
        "name: 1, dir: weir", "name: 2, dir: x, depends_on: [1]", "dir: sluice, depends_on: [2]"
    ),
    terramate(weir="", sluice='after = ["../weir"]'),
    terramate(sluice='after = ["/weir/"]'),
    terramate(weir='before = ["../sluice"]', sluice=""),
    {"sluice/stack.tm": 'stack {\r\n  after = ["../weir"]\r\n}\r\n'},
]


@pytest.mark.parametrize("files", WEIR_FIRST)
def test_a_declared_order_is_followed_and_reversed_for_destructions(
    tmp_path: Path, files: dict[str, str]
) -> None:
    names = "sluice@dev", "weir@dev", "other@dev"

    order = declare(tmp_path, files, names)
    assert list_waits(order) == {"weir@dev < sluice@dev"}
    assert summarize(order) == []

    for removed in (names, names[:1], names[1:2]):
        order = declare(tmp_path, files, names, removed=removed)
        assert list_waits(order) == {"sluice@dev < weir@dev"}


@pytest.mark.parametrize("files", WEIR_FIRST)
def test_a_declared_order_stays_within_an_environment(
    tmp_path: Path, files: dict[str, str]
) -> None:
    order = declare(tmp_path, files, ["sluice@staging", "weir@staging", "sluice@prod", "weir@prod"])
    assert list_waits(order, ["sluice@staging", "weir@prod"]) == {"sluice@staging < weir@prod"}


def test_a_group_does_not_let_production_overtake_staging(tmp_path: Path) -> None:
    files = atlantis("dir: net", "dir: app, execution_order_group: 1")
    order = declare(tmp_path, files, ["app@staging", "net@prod"])
    assert list_waits(order) == {"app@staging < net@prod"}


def test_the_projects_of_one_directory_are_told_apart_by_name(tmp_path: Path) -> None:
    files = atlantis("name: db-eu, dir: db, depends_on: [db-us]", "name: db-us, dir: db")
    assert list_waits(declare(tmp_path, files, ["db@eu", "db@us"])) == {"db@us < db@eu"}


def test_terramate_orders_nested_stacks(tmp_path: Path) -> None:
    files = terramate(net="", net_eu="", app='after = ["/net"]')
    order = declare(tmp_path, files, ["net@dev", "net/eu@dev", "app@dev"])
    assert list_waits(order) == {
        "net@dev < net/eu@dev",
        "net@dev < app@dev",
        "net/eu@dev < app@dev",
    }


@pytest.mark.parametrize(
    ("files", "problem"),
    [
        (
            terramate(sluice='after = ["tag:water"]'),
            '"tag:water" of "after" in sluice/stack.tm.hcl',
        ),
        (terramate(sluice='before = ["../wier"]'), '"../wier" of "before" in sluice/stack.tm.hcl'),
        (terramate(sluice="after = global.first"), "isn't a list of plain paths"),
        (terramate(sluice="after = ["), "sluice/stack.tm.hcl is invalid"),
        (atlantis("dir: sluice, depends_on: [wier]"), 'has no project named "wier"'),
        (atlantis("dir: sluice, depends_on: weir"), "projects[0].depends_on"),
    ],
)
def test_an_unresolved_entry_is_named(tmp_path: Path, files: dict[str, str], problem: str) -> None:
    order = declare(tmp_path, files, ["sluice@dev", "weir@dev"])

    (line,) = summarize_order(order, ["sluice@dev"], str)

    assert "sluice@dev" in line
    assert problem in line
    assert not order.contradictions


@pytest.mark.parametrize("is_read", [False, True], ids=["both declared", "one reads the other"])
def test_a_contradiction_has_only_the_stacks_of_its_cycle(tmp_path: Path, is_read: bool) -> None:
    files = terramate(
        a='after = ["../b"]', b="" if is_read else 'after = ["../a"]', c='after = ["../a"]'
    )
    upstreams = {"b@dev": ["a@dev"]} if is_read else {}

    order = declare(tmp_path, files, ["a@dev", "b@dev", "c@dev"], upstreams=upstreams)

    assert order.contradictions == {name: ["a@dev", "b@dev"] for name in ("a@dev", "b@dev")}
    assert "a@dev < c@dev" in list_waits(order)
