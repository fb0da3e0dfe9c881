import gzip
import json
from base64 import b64encode

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.kubernetes.diff import compare
from foretell.kubernetes.diff.report import make_target_report
from foretell.model.digest import Key
from foretell.model.results.change import Action, Impact
from foretell.model.results.change_summary import describe_change
from foretell.report.sections.object_table import describe_action
from foretell.report.sections.target_tables import list_notable_changes
from foretell.terraform.html import render_terraform_file
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.plan_text import format_plan_text
from foretell.terraform.plan.redaction import MaskingRules, redact
from foretell.terraform.plan.report import (
    format_markdown,
    list_lines_with_anchors,
    list_rows_with_anchors,
    make_summary,
)
from foretell.terraform.plan.result import make_plan_result
from foretell.terraform.plan.verdict import classify_plan
from foretell.text.exact_json import dumps, loads
from tests.support.apply_diff import apply_diff
from tests.support.terraform.plan_samples import (
    KEY,
    SECRET,
    change,
    document,
    load_real_plan,
    output,
    plan,
)


def render(parsed: ParsedPlan) -> str:
    return format_plan_text(redact(parsed), classify_plan(parsed))


def render_update(before, after, **fields) -> str:
    return render(plan(change("x.a", "update", before, after, **fields)))


def test_shows_only_redacted_plans() -> None:
    parsed = plan(change("x.a", "create", None, {"v": SECRET}))
    with pytest.raises(InvalidRequest, match="redacted"):
        format_plan_text(parsed, classify_plan(parsed))


def test_sorts_destructive_changes_first() -> None:
    text = render(
        plan(
            *(change(f"x.r[{n}]", "update", {"v": 1}, {"v": 2}) for n in (10, 9, 2)),
            change("a.new", "create", None, {"v": 1}),
            change("z.gone", "delete", {"v": 1}),
            change("y.swap", "create+delete", {"v": 1}, {"v": 2}),
        )
    )
    order = ["z.gone will be destroyed", "y.swap must be", "x.r[2]", "x.r[9]", "x.r[10]", "a.new"]
    assert sorted(order, key=text.index) == order


def test_sorts_addresses_with_very_long_numbers() -> None:
    numbers = ("9" * 5000, "1" + "0" * 5000)
    changes = [change(f"x.r[{n}]", "update", {"v": 1}, {"v": 2}) for n in reversed(numbers)]
    text = render(plan(*changes))
    assert text.index(numbers[0]) < text.index(numbers[1])


def test_a_replacement_shows_what_forces_it() -> None:
    computed = {f"c{n}": n for n in range(40)}
    text = render(
        plan(
            change(
                "vm.a",
                "delete+create",
                {"ami": "a1", "keep": 1, **computed},
                {"ami": "a2", "keep": 1},
                after_unknown=dict.fromkeys(computed, True),
                replace_paths=[["ami"]],
                action_reason="replace_because_cannot_update",
            )
        )
    )
    assert '~ ami = "a1" -> "a2" # forces replacement' in text
    assert text.count("known after apply") == 1
    assert "# 40 known after apply: c0, c1, c10, c11, c12 and 35 more" in text
    assert "(cannot be updated in place)" in text
    assert "(1 unchanged attribute hidden)" in text


def test_a_computed_attribute_that_forces_replacement_is_not_folded() -> None:
    text = render(
        plan(
            change(
                "vm.a",
                "delete+create",
                {"s": "x"},
                {},
                after_unknown={"s": True},
                replace_paths=[["s"]],
            )
        )
    )
    assert '~ s = "x" -> (known after apply) # forces replacement' in text


def test_a_nested_path_that_forces_replacement_is_marked_at_its_leaf() -> None:
    text = render(
        plan(
            change(
                "vm.a",
                "delete+create",
                {"disk": [{"id": "a", "size": 1, "x": 1}]},
                {"disk": [{"id": "a", "size": 2, "x": 1}]},
                replace_paths=[["disk", 0, "size"]],
            )
        )
    )
    assert "~ size = 1 -> 2 # forces replacement" in text
    assert text.count("forces replacement") == 1


def test_shows_known_after_apply_at_any_depth() -> None:
    text = render_update(
        {"a": "x", "m": {"k": "v"}, "l": ["p"]},
        {"m": {"k": "v"}, "l": ["p"]},
        after_unknown={"a": True, "m": {"new": True}, "l": [False, True]},
    )
    assert '~ a = "x" -> (known after apply)' in text
    assert "+ new = (known after apply)" in text
    assert "+ (known after apply)" in text


def test_shows_the_size_of_values_that_become_unknown() -> None:
    before = {"j": '{"a": 1, "b": 2}', "t": "a\nb\nc\n", "l": [1, 2], "s": "x"}
    text = render_update(before, {}, after_unknown=dict.fromkeys(before, True))
    assert [line.partition(" -> ")[0] for line in get_body(text)] == [
        "~ j = jsonencode({ 2 members })",
        "~ l = [ 2 elements ]",
        '~ s = "x"',
        "~ t = (3 lines)",
    ]


@pytest.mark.parametrize(
    ("after", "lines"),
    [
        (["new", "a", "b", "c"], ['+ "new",', '  "a",', "  # (2 unchanged elements hidden)"]),
        (["a", "b", "c", "new"], ["  # (2 unchanged elements hidden)", '  "c",', '+ "new",']),
        (["a", "c"], ['  "a",', '- "b",', '  "c",']),
        (
            ["b", "c", "a"],
            ["  # (2 unchanged elements hidden)", '~ "a", # moved from [0] to [2]'],
        ),
    ],
)
def test_shows_where_a_list_changes(after: list[str], lines: list[str]) -> None:
    """A firewall uses the first matching rule, so the position of a new rule matters."""
    assert get_body(render_update({"l": ["a", "b", "c"]}, {"l": after})) == [
        "~ l = [",
        *(f"    {line}" for line in lines),
        "  ]",
    ]


def test_limits_the_moves_that_it_lists() -> None:
    numbers = list(range(100))
    text = render_update({"l": numbers}, {"l": numbers[::-1]})
    assert text.count("moved from") == 20
    assert "# 79 more elements move" in text


def test_shows_a_replaced_element_as_removed_and_added() -> None:
    """A value that all elements share doesn't identify an element."""
    dns, ldap, audit = (
        {"name": name, "port": port, "source": "10.1.0.0/16"}
        for name, port in (("dns", 53), ("ldap", 389), ("audit", 6514))
    )
    text = render_update({"rule": [dns, ldap]}, {"rule": [audit, dns]})
    assert '+ name = "audit"' in text
    assert '- name = "ldap"' in text
    assert '{ name = "dns", … },' in text
    single_rule = render_update({"rule": [ldap]}, {"rule": [audit]})
    assert '+ name = "audit"' in single_rule


def test_shows_a_renamed_element_without_its_unchanged_attributes() -> None:
    rule = {"name": "ldap", "port": 389, "source": "10.1.0.0/16"}
    assert get_body(render_update({"rule": [rule]}, {"rule": [{**rule, "name": "ldaps"}]})) == [
        "~ rule = [",
        "    ~ {",
        '        ~ name = "ldap" -> "ldaps"',
        "          # (2 unchanged attributes hidden)",
        "      },",
        "  ]",
    ]


def test_counts_unchanged_members_of_an_object() -> None:
    """Without the count, a part of a trust policy's condition would look complete."""
    old = {"Sid": "a", "Principal": "p", "Condition": {"StringEquals": 1, "StringLike": "x"}}
    new = {**old, "Condition": {"StringEquals": 1, "StringLike": "y"}}
    text = render_update({"policy": [old]}, {"policy": [new]})
    lines = [line.strip() for line in text.split("policy = [", 1)[1].splitlines()]
    assert lines[1:9] == [
        *("~ {", 'Sid = "a"', "~ Condition = {", '~ StringLike = "x" -> "y"'),
        *("# (1 unchanged attribute hidden)", "}", "# (1 unchanged attribute hidden)", "},"),
    ]


def get_body(text: str) -> list[str]:
    """Return the lines inside the only resource block."""
    block = text[text.index("{\n") + 2 : text.index("\n    }\n")]
    return [line.removeprefix("      ") for line in block.split("\n")]


def test_shows_an_insertion_next_to_a_changed_element() -> None:
    rules = [{"from": 80, "to": 80, "note": "a"}, {"from": 443, "to": 443, "note": "b"}]
    altered, new = {**rules[0], "note": "web"}, {"from": 22, "to": 22, "note": "ssh"}
    assert get_body(render_update({"in": rules}, {"in": [altered, new, rules[1]]})) == [
        "~ in = [",
        "    ~ {",
        "          from = 80",
        '        ~ note = "a" -> "web"',
        "          # (1 unchanged attribute hidden)",
        "      },",
        "    + {",
        "        + from = 22",
        '        + note = "ssh"',
        "        + to = 22",
        "      },",
        "      { from = 443, … },",
        "  ]",
    ]


@pytest.mark.parametrize(
    ("elements", "names"),
    [
        ([{"age": 9, "path": "/img"}, {"age": 9, "path": "/api"}], ['path = "/api"']),
        (
            [{"a": 1, "b": 1}, {"a": 1, "b": 2}, {"a": 2, "b": 1}, {"a": 2, "b": 2}],
            ["a = 1", "b = 2"],
        ),
        ([{"match": [{"host": "a"}]}, {"match": [{"host": "b"}]}], ['match[0].host = "b"']),
        ([{"a": 1}, {"a": 1}, {"a": 1}], ["# element [1]"]),
    ],
)
def test_identifies_a_changed_element_by_its_unique_values(
    elements: list[dict[str, object]], names: list[str]
) -> None:
    before = [{**element, "ttl": 60} for element in elements]
    after = [{**element, "ttl": 0 if i == 1 else 60} for i, element in enumerate(elements)]
    lines = [line.strip() for line in get_body(render_update({"rule": before}, {"rule": after}))]
    start = lines.index("~ {") + 1
    assert lines[start : start + len(names) + 1] == [*names, "~ ttl = 60 -> 0"]


def test_identifies_a_changed_element() -> None:
    before = {"id": "i-1", "s": [{"sid": "read", "a": 1}, {"sid": "write", "a": 1}]}
    after = {"id": "i-1", "s": [{"sid": "read", "a": 2}, {"sid": "write", "a": 1}]}
    lines = get_body(render_update(before, after))
    assert lines[:4] == ['  id = "i-1"', "~ s = [", "    ~ {", '          sid = "read"']


def test_omits_unset_members_but_not_null_in_json() -> None:
    unset = dict.fromkeys(("a", "b", "c"))
    after = {"block": [{**unset, "on": True, "in": unset}], "json": '{"a": null}', "z": None}
    text = render(plan(change("x.a", "create", None, after)))
    assert get_body(text) == [
        "+ block = [",
        "    + {",
        "        + in = {}",
        "        + on = true",
        "      },",
        "  ]",
        "+ json = jsonencode({",
        "    + a = null",
        "  })",
    ]


def test_shows_both_values_if_the_type_changes() -> None:
    before, after = {"a": ["x"], "j": '{"k": 1}'}, {"a": {"k": 1}, "j": "plain"}
    assert get_body(render_update(before, after)) == [
        "- a = [",
        '    - "x",',
        "  ]",
        "+ a = {",
        "    + k = 1",
        "  }",
        "- j = jsonencode({",
        "    - k = 1",
        "  })",
        '+ j = "plain"',
    ]


def test_shortens_long_lines_to_the_difference() -> None:
    long = "x" * 4000
    (line,) = get_body(render_update({"d": f"{long}old{long}"}, {"d": f"{long}new{long}"}))
    assert f'"…{"x" * 30}old{"x" * 30}…" -> "…{"x" * 30}new' in line
    assert len(line) < 200


def test_an_inserted_sensitive_element_does_not_change_sensitivity() -> None:
    marks = {"before_sensitive": {"l": [True]}, "after_sensitive": {"l": [True, True]}}
    text = render_update({"l": ["a-secret-1"]}, {"l": ["b-secret-2", "a-secret-1"]}, **marks)
    assert "sensitivity changes" not in text


def test_shows_drift_in_full_if_nothing_else_changes() -> None:
    drift = [change("x.a", "update", {"v": 1}, {"v": 2}), change("x.b", "delete", {"v": 1})]
    text = render(plan(resource_drift=drift))
    assert "x.a has changed" in text
    assert "~ v = 1 -> 2" in text
    assert "x.b has been deleted" in text


def test_shows_a_changed_newline_at_the_end() -> None:
    assert "loses its newline at the end" in render_update({"t": "a\nb\n"}, {"t": "a\nb"})


def test_matches_elements_by_identity_and_shows_a_new_order() -> None:
    text = render_update(
        {"o": [{"id": "a", "v": 1}, {"id": "b", "v": 2}]},
        {"o": [{"id": "b", "v": 3}, {"id": "a", "v": 1}]},
    )
    assert "~ v = 2 -> 3" in text
    assert "# moved from [1] to [0]" in text
    assert "v = 1" not in text


def test_compares_json_text_as_json() -> None:
    text = render_update({"p": '{"a":[1],"b":2}'}, {"p": '{ "b":2, "a":[1,3] }'})
    assert "jsonencode(" in text
    assert "+ 3" in text
    assert "b = " not in text
    same = plan(change("x.p", "update", {"j": '{"a":1,"b":2}'}, {"j": '{ "b":2, "a":1 }'}))
    assert "formatting only" in render(same)
    assert make_plan_result(same).result.resources[0].tags == ("formatting only",)
    assert classify_plan(same).counts.update == 1


def test_compares_json_text_in_a_list() -> None:
    parsed = plan(change("x.p", "update", {"l": ['{"a":1,"b":2}']}, {"l": ['{"b": 2, "a": 1}']}))
    assert "~ jsonencode(…), # formatting only" in render(parsed)
    assert render(parsed).count("formatting only") == 1
    assert make_plan_result(parsed).result.resources[0].tags == ("formatting only",)


@pytest.mark.parametrize(("old", "new"), [("\r\n", "\n"), ("\n", "\r\n")])
def test_says_once_that_line_endings_change(old: str, new: str) -> None:
    before, after = "<a>\n  <b/>\n</a>\n", "<a>\n  <b/>\n  <c/>\n</a>\n"
    names = {"\n": "LF", "\r\n": "CRLF"}
    text = render_update({"t": before.replace("\n", old)}, {"t": after.replace("\n", new)})
    assert get_body(text) == [
        f"~ t = <<-EOT # line endings change from {names[old]} to {names[new]}",
        "      <a>",
        "        <b/>",
        "    +   <c/>",
        "      </a>",
        "  EOT",
    ]
    only_endings = render_update({"t": before.replace("\n", old)}, {"t": before.replace("\n", new)})
    assert f"~ t = (3 lines) # line endings change from {names[old]}" in only_endings


@pytest.mark.parametrize("has_own_values", [True, False])
def test_shows_tags_that_change_everywhere_once_and_last(*, has_own_values: bool) -> None:
    """They would hide the one change that matters."""
    numbers = range(10)
    updates = [
        change(
            f"x.queue[{n}]",
            "update",
            {"name": f"q{n}", "tags": {"commit": "old"}, "timeout": 30},
            {
                "name": f"q{n}",
                "tags": {"commit": f"new{n}" if has_own_values else "new"},
                "timeout": 5 if n == 7 else 30,
            },
        )
        for n in numbers
    ]
    text = render(plan(*updates))
    assert text.index("timeout = 30 -> 5") < text.index("x.queue[0]")
    assert text.count('commit = "old"') == 2
    assert "x.queue[4], x.queue[5] and 3 more\n" in text
    assert "(only these tags change, on 9 resources" in text
    assert ("Values are from the first resource" in text) is has_own_values
    changes = make_plan_result(plan(*updates)).result.resources
    assert [item.impact for item in changes[:2]] == [Impact.CONFIGURATION, Impact.METADATA]


def test_shows_encoded_text_decoded() -> None:
    script = "#!/bin/sh\nSTAGE={}\n"
    old, new = (b64encode(script.format(stage).encode()).decode() for stage in ("test", "live"))
    assert get_body(render_update({"user_data": old}, {"user_data": new})) == [
        "~ user_data = <<-EOT # decoded from base64",
        "      #!/bin/sh",
        "    - STAGE=test",
        "    + STAGE=live",
        "  EOT",
    ]
    url = "data:,port%3D{}%0A"
    assert '~ source = "port=80\\n" -> "port=81\\n" # decoded from a data URL' in render_update(
        {"source": url.format(80)}, {"source": url.format(81)}
    )
    assert "STAGE=live" in render(plan(change("x.a", "create", None, {"user_data": new})))


def test_decodes_a_value_that_masking_has_shortened() -> None:
    old = b64encode(b"seat ***").decode()
    new = b64encode(b"seat *** --fast").decode()
    text = render_update({"v": old}, {"v": new})
    assert '"seat ***" -> "seat *** --fast" # decoded from base64' in text


def test_shows_a_changed_encoding_or_media_type() -> None:
    text = render_update({"v": "data:text/plain,a%3D1"}, {"v": "data:text/html,a%3D2"})
    assert '"a=1" -> "a=2" # encoding changes from "data:text/plain" to "data:text/html"' in text
    script = "#!/bin/sh\nSTAGE=test\n"
    text = render_update({"v": script}, {"v": b64encode(script.encode()).decode()})
    assert "~ v = (2 lines) # encoding changes from plain text to base64" in text


@pytest.mark.parametrize("member", ["port", "cidr_block"])
def test_names_a_rule_whose_port_or_network_changes(member: str) -> None:
    dns, ssh = {"name": "dns", member: "1"}, {"name": "ssh", member: "2"}
    assert 'name = "ssh"' in render_update({"v": [dns, ssh]}, {"v": [dns, {**ssh, member: "3"}]})


def test_hides_secrets_in_encoded_text() -> None:
    script = f"#!/bin/sh\nlogin app {SECRET}\nSTAGE=test\n"
    old = {"user_data": b64encode(script.encode()).decode(), "password": SECRET}
    new = {**old, "user_data": b64encode(script.replace("test", "live").encode()).decode()}
    text = render_update(
        old, new, before_sensitive={"password": True}, after_sensitive={"password": True}
    )
    assert "+ STAGE=live" in text
    assert SECRET not in text


def test_says_that_an_update_has_no_difference() -> None:
    same = plan(change("x.m", "update", {"a": {"b": 1}, "c": None}, {"a": {"b": 1}}))
    assert "# the plan shows no difference for this update" in render(same)
    (resource,) = make_plan_result(same).result.resources
    assert resource.tags == ("no difference",)


def test_compares_long_text_by_line() -> None:
    text = render_update({"d": "one\ntwo\nthree\n"}, {"d": "one\n2\nthree\n"})
    assert "- two" in text
    assert "+ 2" in text
    assert "- one" not in text


def test_shows_numbers_exactly() -> None:
    text = render_update({"id": 12345678901234567890}, {"id": 12345678901234567891})
    assert "12345678901234567890 -> 12345678901234567891" in text
    assert "unchanged attribute" in render_update({"r": 0.5, "v": 1}, {"r": 0.5, "v": True})


def test_groups_moves_by_module() -> None:
    moved = [
        change(f"module.new.x.r[{n}]", "no-op", {}, {}, previous_address=f"module.old.x.r[{n}]")
        for n in range(12)
    ]
    other = change("x.b", "no-op", {}, {}, previous_address="x.a")
    text = render(plan(*moved, other))
    assert "module.old -> module.new (12 objects)" in text
    assert "x.a -> x.b" in text
    assert "12 to move" not in text
    assert "13 to move" in text


def test_the_plan_line_mentions_replacements() -> None:
    replaced = change("x.a", "delete+create", {"a": 1}, {"a": 2})
    assert "Plan: 1 to add, 0 to change, 1 to destroy (with 1 replacement)." in render(
        plan(replaced)
    )


def test_shows_a_forgotten_object_on_one_line() -> None:
    text = render(plan(change("x.c", "forget", {f"k{n}": n for n in range(200)})))
    assert "x.c removed from state, object is kept" in text
    assert len(text.splitlines()) < 6
    assert "0 to destroy" in text


def test_shows_the_imported_identity() -> None:
    identity = loads('{"region": "eu", "id": 1.50}')
    entry = change("x.a", "no-op", {}, {}, importing={"identity": identity})
    text = render(parse(dumps(document(entry))))
    assert '(imported from {"region":"eu","id":1.50})' in text


def test_a_sensitivity_change_is_shown_without_the_value() -> None:
    parsed = load_real_plan("sensitivity_only")
    text = render(parsed)
    assert "(sensitive value) # sensitivity changes" in text
    assert "sensitivity only" in make_plan_result(parsed).result.resources[0].tags


def test_notes_name_failed_checks_without_secrets() -> None:
    problem = {"problems": [{"message": f"port is\n  closed for {SECRET}"}]}
    check = {"address": {"to_display": "check.port"}, "status": "fail", "instances": [problem]}
    result = make_plan_result(plan(checks=[check]), rules=MaskingRules(secrets=frozenset({SECRET})))
    assert result.notes == ("failed checks: 1", "check.port: port is closed for ***")


def test_objects_that_move_into_a_module_are_one_line() -> None:
    moves = [
        change(f"module.m.x.{name}", "no-op", {}, {}, previous_address=f"x.{name}") for name in "ab"
    ]
    assert "  the root module -> module.m (2 objects)\n" in render(plan(*moves))
    drifted = render(plan(resource_drift=moves))
    assert "# module.m.x.a has moved\n  # (moved from x.a)\n" in drifted
    assert "has changed" not in drifted


def test_compares_the_changed_text_among_several() -> None:
    """A release of a chart has a list of values files."""
    before = ["a: 1\nb: 2\n", "x: 1\n"]
    text = render_update({"values": before}, {"values": ["a: 1\nb: 3\n", "x: 1\n"]})
    assert "- b: 2\n" in text
    assert "+ b: 3\n" in text
    assert "- a: 1" not in text


def test_shows_only_the_changed_line_of_a_long_text() -> None:
    """A chart's values can have thousands of lines."""
    before = [f"line {n}" for n in range(20_000)]
    after = [*before[:9000], "else", *before[9001:]]
    text = render_update({"values": "\n".join(before)}, {"values": "\n".join(after)})
    assert "- line 9000\n" in text
    assert "+ else\n" in text
    assert len(text.splitlines()) < 20


def test_shows_a_sensitivity_change_of_an_output() -> None:
    parsed = plan(outputs={"o": output("update", SECRET, SECRET, before_sensitive=True)})
    assert "~ o = (sensitive value) # sensitivity changes" in render(parsed)
    (changed,) = make_plan_result(parsed).result.resources
    assert changed.diff.endswith("+o = (sensitive value) # sensitivity changes\n")


@pytest.mark.parametrize(
    ("parsed", "banner"),
    [
        (plan(errored=True), "FAILED"),
        (plan(change("x.a", "create"), complete=False), "PARTIAL plan (targeted)"),
        (plan(change("x.a", "zap")), "NEEDS ATTENTION"),
        (plan(), "No changes."),
    ],
)
def test_warns_about_failed_and_partial_plans(parsed: ParsedPlan, banner: str) -> None:
    assert banner in render(parsed)


def test_lists_actions_deferred_changes_and_checks() -> None:
    text = render(
        plan(
            outputs={"u": output("create", after_unknown=True), "o": output("delete", 1)},
            action_invocations=[{"address": "action.l.run", "type": "l"}],
            deferred_changes=[
                {"reason": "deferred_prereq", "resource_change": change("d.d", "create")}
            ],
            resource_drift=[change("e.e", "update", {"v": 1}, {"v": 2})],
            checks=[{"address": {"to_display": "check.c"}, "status": "fail", "instances": []}],
        )
    )
    for line in ("+ u = (known after apply)", "- o = 1", "action.l.run", "d.d (depends on"):
        assert line in text
    assert "Changed outside of this plan:\n  e.e" in text
    assert "check.c (fail)" in text


def test_markdown_is_colored_and_html_links_to_changes() -> None:
    parsed = plan(
        change("x.a", "update", {"t": "- a\nb"}, {"t": "- a\nc"}),
        change("x.b", "delete", {"v": 1}, previous_address="x.old"),
        change("x.c", "no-op", {}, {}, previous_address="x.d", importing={"id": "i"}),
    )
    redacted, verdict = redact(parsed), classify_plan(parsed)
    rows = format_markdown(redacted, verdict).split("\n")
    assert "| `x.b` | delete, move | +0 -4 | moved from x.old |" in rows
    assert '| `x.c` | import, move | +1 -1 | moved from x.d, imported from "i" |' in rows
    assert "!       t = <<-EOT" in rows
    assert "            - a" in rows
    assert "-           b" in rows
    page = render_terraform_file(redacted, verdict)
    for index, address in enumerate(("x.b", "x.a", "x.c")):
        assert f'<a href="#change-{index}">{address}</a>' in page
        assert f'<strong id="change-{index}">  # {address} ' in page


@pytest.mark.parametrize("limit", [2_000, 65_000])
def test_markdown_fits_into_a_comment(limit: int) -> None:
    names = [f'x.r["{"long" * 100}{n:03}"]' for n in range(200)]
    backticks = "`" * (limit // 10)
    parsed = plan(*(change(name, "create", None, {"t": f"{backticks}\né"}) for name in names))
    text = format_markdown(redact(parsed), classify_plan(parsed), limit=limit)
    assert len(text) <= limit
    assert "200 to add" in text
    assert " more | | | |" in text
    assert "more changes are not shown" in text
    fence = next(line for line in text.split("\n") if line.startswith("```"))
    assert fence.removesuffix("diff") in text.split("\n")


def test_markdown_counts_one_omitted_change_in_the_singular() -> None:
    long_value = {f"key{n}": n for n in range(500)}
    parsed = plan(change("x.a", "create", None, {}), change("x.b", "create", None, long_value))
    text = format_markdown(redact(parsed), classify_plan(parsed), limit=2_000)
    assert "1 more change is not shown." in text


def test_markdown_counts_the_lines_of_omitted_outputs() -> None:
    outputs = {f"o{n}": output("update", "old", "new") for n in range(200)}
    parsed = plan(change("x.a", "create", None, {}), outputs=outputs)
    text = format_markdown(redact(parsed), classify_plan(parsed), limit=2_000)
    assert "\n… (203 more lines)\n" in text


def test_escapes_control_characters() -> None:
    hostile = "\x1b[2J\u202e\x07\x9b\n# injected"
    entry = change(
        f'x.a["{hostile}"]', "update", {"v": hostile, hostile: 1}, {"v": "m\n" + hostile}
    )
    parsed = plan(entry, outputs={"o": output("create", None, hostile)})
    result = make_plan_result(parsed).result
    texts = [render(parsed), result.current, result.proposed, result.diff or ""]
    texts += [item.name + item.diff for item in result.resources]
    assert not any(char in text for char in "\x1b\u202e\x07\x9b" for text in texts)
    assert not any(line.startswith("# injected") for text in texts for line in text.split("\n"))


ENTRIES = [
    change("x.a", "create", None, {"v": 1}),
    change("x.a", "delete", {"v": 1}),
    change("x.a", "update", {"v": 1, "w": "a\nb"}, {"v": 2, "w": "a\nc"}),
    change("x.a", "delete+create", {"v": 1}, {"v": 2}),
    change("x.a", "forget", {"v": 1}),
    change("x.a", "create+forget", {"v": 1}, {"v": 2}),
    change("x.a", "no-op", {"v": 1}, {"v": 1}, previous_address="x.b"),
    change("x.a", "no-op", {"v": 1}, {"v": 1}, importing={"id": "i"}),
    change("x.a", "update", {"v": "s"}, {"v": "t"}, after_sensitive={"v": True}),
    change("x.a", "update", {"v": "s"}, {"v": "s"}, before_sensitive={"v": True}),
    change("x.a", "update", {"v": "s"}, {"v": "t"}, before_sensitive=True, after_sensitive=True),
]


@pytest.mark.parametrize("entry", ENTRIES)
def test_every_change_has_a_diff_that_applies(entry) -> None:
    (item,) = make_plan_result(plan(entry)).result.resources
    assert item.diff
    assert item.additions + item.deletions > 0
    assert apply_diff(item.before, item.diff) == item.after


@pytest.mark.parametrize("actions", ["forget", "create+forget", "forget+create"])
def test_a_forgotten_object_has_the_impact_recreation(actions: str) -> None:
    result = make_plan_result(plan(change("x.a", actions, {"v": 1}, {"v": 2}))).result
    assert result.has_changes is True
    assert [item.impact for item in result.resources] == [Impact.RECREATION]


def test_a_forgotten_object_is_listed_before_updates_and_not_as_unchanged() -> None:
    parsed = plan(change("x.a", "update", {"v": 1}, {"v": 2}), change("x.b", "forget", {"v": 1}))
    changes = make_plan_result(parsed).result.resources
    report = make_target_report(replace(compare("", ""), changes=changes))
    forgotten, _ = list_notable_changes(report.target)
    assert describe_change(forgotten) == "x.b no longer managed"
    assert describe_action(forgotten) == "removed from state, object is kept"


def test_an_unknown_action_is_not_described_as_unchanged() -> None:
    parsed = plan(change("x.a", "teleport", {"v": 1}, {"v": 1}))
    (item,) = make_plan_result(parsed).result.resources
    assert describe_change(item) == "x.a: unknown action: teleport"
    assert describe_action(item) == "other change"


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(0, 3) | st.sampled_from(["a", "a\nb", '{"a": 1}']),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("abc"), inner),
    max_leaves=8,
)
OBJECTS = st.dictionaries(st.sampled_from("abcd"), VALUES, max_size=4)


@pytest.mark.slow
@given(OBJECTS, OBJECTS, OBJECTS)
def test_any_values_and_unknowns_give_a_page_and_a_diff_that_applies(
    before, after, unknown
) -> None:
    parsed = plan(change("x.a", "update", before, after, after_unknown=unknown))
    assert "x.a" in render(parsed)
    result = make_plan_result(parsed, key=Key(KEY, "k")).result
    for item in result.resources:
        assert item.diff == "" or apply_diff(item.before, item.diff) == item.after
    assert result.content_hash.startswith("p2:")


def test_result_has_everything_that_reports_read() -> None:
    parsed = plan(
        change("x.a", "create", None, {"v": 1}),
        change("x.b", "delete+create", {"v": 1}, {"v": 2}),
        change("x.c", "no-op", {"v": 1}, {"v": 1}),
        change("data.x.d", "read", None, {"v": 1}, mode="data"),
        change("x.e", "no-op", {}, {}, previous_address="x.old"),
        outputs={"o": output("update", 1, 2)},
    )
    plan_result = make_plan_result(parsed, key=Key(KEY, "key-1"))
    result = plan_result.result
    assert (result.kind, result.has_changes, result.plan_key_id) == ("plan", True, "key-1")
    assert [(r.name, r.action) for r in result.resources] == [
        ("x.b", Action.REPLACE),
        ("x.a", Action.ADD),
        ("x.e", Action.NO_OP),
        ("data.x.d", Action.NO_OP),
        ("o", Action.NO_OP),
    ]
    assert result.current == "".join(r.before for r in result.resources)
    assert result.proposed == "".join(r.after for r in result.resources)
    assert "Plan: 2 to add" in (result.diff or "")
    assert result.policy is not None
    assert result.policy.proposed["resource_changes"][0]["address"] == "x.a"
    assert KEY.decode() not in repr(Key(KEY, "x"))


def test_rules_get_a_redacted_plan_with_plain_numbers() -> None:
    numbers = loads('{"size": 1.50, "id": 12345678901234567890, "far": 1e400}')
    marked = {"after_sensitive": {"pw": True}}
    entry = change("x.a", "create", None, {**numbers, "pw": SECRET}, **marked)
    parsed = parse(dumps(document(entry, prior_state={"note": SECRET})))
    policy = make_plan_result(parsed).result.policy
    assert policy is not None
    proposed = json.loads(json.dumps(policy.proposed, allow_nan=False))
    after = proposed["resource_changes"][0]["change"]["after"]
    assert (after["size"], after["id"], after["far"]) == (1.5, 12345678901234567890, "1e400")
    assert policy.current == policy.proposed["prior_state"] == {"note": "(sensitive value)"}
    assert SECRET not in repr((policy.current, policy.proposed))


def test_the_time_of_planning_does_not_change_the_result() -> None:
    first, second = (plan(change("x.a", "create", None, {"v": 1}), timestamp=t) for t in ("1", "2"))
    assert make_plan_result(first) == make_plan_result(second)


def test_result_has_no_hash_without_a_key() -> None:
    result = make_plan_result(plan(change("x.a", "create", None, {"v": 1}))).result
    assert (result.content_hash, result.plan_key_id) == ("", "")


def test_the_summary_counts_a_replacement_once_and_names_every_change() -> None:
    parsed = plan(
        change("x.b", "delete+create", {"v": 1}, {"v": 2}, action_reason="replace_by_request"),
        change("x.b", "delete", {"v": 1}, deposed="dead01"),
        outputs={"o": output("update", 1, 2)},
    )
    summary = make_summary(redact(parsed), classify_plan(parsed))
    assert json.loads(json.dumps(summary)) == summary
    assert summary["verdict"] == "destructive"
    assert summary["counts"]["replace"] == 1
    assert summary["counts"]["create"] == 0
    assert [(c["address"], c["deposed"], c["reason"]) for c in summary["changes"]] == [
        ("x.b", "dead01", None),
        ("x.b", None, "replace_by_request"),
        ("output.o", None, None),
    ]


def test_lists_replacements_first_and_sorts_by_impact() -> None:
    text = render(
        plan(
            change("a_queue.a", "update", {"v": 1}, {"v": 2}),
            change("b_firewall.a", "create", None, {"v": 1}),
            change("c_queue.a", "delete", {"v": 1}),
            change("d_database.a", "delete+create", {"v": 1}, {"v": 2}, replace_paths=[["v"]]),
        )
    )
    assert text.startswith("Replaced:\n  d_database.a, forced by v\n")
    order = ["# d_database", "# c_queue", "# b_firewall", "# a_queue"]
    assert sorted(order, key=text.index) == order


def test_equal_updates_share_a_block_and_a_row_after_the_different_one() -> None:
    parsed = plan(
        *(
            change(f"x.q{n}", "update", {"id": n, "ttl": 30}, {"id": n, "ttl": 5 if n == 3 else 60})
            for n in range(6)
        )
    )
    text = format_markdown(redact(parsed), classify_plan(parsed))
    assert text.count("30 -> 60") == 1
    assert text.index("30 -> 5") < text.index("the same change on 5 resources")
    assert "| `x.q0` (and 4 more) | update | +5 -5 | changes ttl |" in text


def test_many_equal_updates_are_one_counted_line() -> None:
    text = render(plan(*(change(f"x.q{n:03}", "update", {"v": 1}, {"v": 2}) for n in range(150))))
    assert "# the same for x.q001, x.q002, x.q003, x.q004, x.q005 and 144 more\n" in text
    assert text.count("\n") < 15


@pytest.mark.parametrize("mark", [True, False])
def test_an_equal_output_is_listed_without_a_reason(mark: bool) -> None:
    marks = {"before_sensitive": mark, "after_sensitive": mark}
    parsed = plan(outputs={"o": output("update", "https://a.test", "https://a.test", **marks)})
    assert "~ o = (unchanged value)\n" in render(parsed)
    assert "shows no difference" in make_plan_result(parsed).result.resources[0].diff


@pytest.mark.parametrize(
    ("noise", "is_folded"),
    [
        ('{"tags": {"commit": "%s"}}', True),
        ('{"metadata": [{"labels": {"commit": "%s"}}]}', True),
        ('{"tag": [{"key": "commit", "value": "%s"}]}', True),
        ('{"description": "%s"}', False),
        ('{"revision": "%s"}', False),
    ],
)
def test_the_exception_among_many_updates_comes_first(noise: str, is_folded: bool) -> None:
    before = json.loads(noise % "old") | {"timeout": 30}
    afters = [json.loads(noise % n) | {"timeout": 5 if n == 7 else 30} for n in range(9)]
    parsed = plan(*(change(f"x.q{n}", "update", before, after) for n, after in enumerate(afters)))
    text = format_markdown(redact(parsed), classify_plan(parsed))
    assert text.index("x.q7") < text.index("timeout") < text.index("x.q0")
    assert ("(x.q7 also changes timeout)" in text) is is_folded
    assert make_plan_result(parsed).result.resources[0].name == "x.q7"


def test_a_few_tags_with_different_values_are_all_shown() -> None:
    changes = (
        change(f"x.{name}", "update", {"tags": {"team": "a"}}, {"tags": {"team": name}})
        for name in "bc"
    )
    assert '"a" -> "c"' in render(plan(*changes))


def test_replacements_are_listed_above_the_table() -> None:
    replaced = change("x.a", "delete+create", {"zone": 1}, {"zone": 2}, replace_paths=[["zone"]])
    parsed = plan(replaced, change("x.b", "delete", {"v": 1}))
    for render_report in (format_markdown, render_terraform_file):
        text = render_report(redact(parsed), classify_plan(parsed))
        assert text.index("forced by zone") < text.index("Object")


def test_mixed_line_endings_do_not_hide_an_added_line() -> None:
    parsed = plan(change("x.a", "update", {"v": "a\r\nb\nd\r\n"}, {"v": "a\nb\nc\nd\n"}))
    assert "line endings change from mostly CRLF to LF" in render(parsed)
    assert "\n     a\n     b\n+    c\n     d\n" in make_plan_result(parsed).result.resources[0].diff


def compress(*members: str) -> dict[str, str]:
    return {"v": b64encode(b"".join(gzip.compress(text.encode()) for text in members)).decode()}


def test_decodes_gzipped_text() -> None:
    assert '"a=1" -> "a=2" # decoded from gzipped base64' in render_update(
        compress("a=1"), compress("a=2")
    )


@pytest.mark.parametrize(
    "members",
    [
        ("PASSWORD=blue-horse-9\n",),
        ('[{"value": "blue-horse-9", "name": "PASSWORD"}]',),
        (b64encode(b"PASSWORD=blue-horse-9\n").decode(),),
        ("blue-horse-9", "a second member"),
        ("blue-horse-9 " * 5_000,),
    ],
)
def test_gzipped_text_that_is_unsafe_to_show_is_not_decoded(members: tuple[str, ...]) -> None:
    assert "blue-horse-9" not in render_update(compress("a=1"), compress(*members))


def test_the_same_text_with_another_compression_is_a_change() -> None:
    repacked = {"v": b64encode(gzip.compress(b"a=1", compresslevel=0)).decode()}
    (changed,) = make_plan_result(
        plan(change("x.a", "update", compress("a=1"), repacked))
    ).result.resources
    assert "only the encoding changes" in changed.diff


def test_each_row_links_to_its_diff_also_after_a_group() -> None:
    updates = [
        change(f"{kind}.r{index}", "update", {"v": 1}, {"v": 2})
        for kind in "xy"
        for index in range(5)
    ]
    masked = redact(plan(*updates))

    headings = dict(list_lines_with_anchors(masked, classify_plan(masked)))
    targets = [headings[row.anchor].text for row in list_rows_with_anchors(masked)]
    assert targets == ["x.r0 will be updated in place", "y.r0 will be updated in place"]
