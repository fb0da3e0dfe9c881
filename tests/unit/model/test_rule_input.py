"""The input of rules never loses a key, because Rego treats a missing one as false."""

from foretell.model.finding import Finding, Severity
from foretell.model.rule_input import build_rule_input
from foretell.testing.agents import make_context, make_side


def test_a_finding_names_its_validator() -> None:
    context = make_context("helm", current=None, proposed=make_side({}))
    finding = Finding(Severity.FAILS, "refused", "Job/a", "", "no", validator="kube-apiserver")

    (document,) = build_rule_input(context, {}, [finding])["findings"]

    assert document["validator"] == "kube-apiserver"
