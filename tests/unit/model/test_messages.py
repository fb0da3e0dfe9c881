"""Messages keep their facts: masked, readable from plain strings, and as the basis of overrides."""

import pytest

from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.finding import Check, Finding, Severity
from foretell.model.results.evidence import Evidence
from foretell.model.results.result import Done, KindChanges
from foretell.model.verdict import Denial, Rule, Verdict, evaluate_findings, make_skipped_verdict
from foretell.prose import ObjectKey, Text, compose
from foretell.reasons import Reason
from foretell.server.store.codec import decode, dump

WEB = ObjectKey("Service", "shop", "web")
PORT = compose(t"{WEB.short} has no port `{80}`")


def deny(text: Text, about: ObjectKey = WEB, field: str = "spec") -> Verdict:
    finding = Finding.of(Severity.FAILS, Check.REFUSED, about, text, field=field)
    (verdict,) = evaluate_findings([KindChanges(findings=(finding,))])
    return decode(Verdict, dump(verdict))


def test_an_override_survives_a_new_wording() -> None:
    reworded = compose(t"{WEB.short} lacks the port `{80}`")
    assert deny(PORT).list_digests() == deny(reworded).list_digests()


def test_an_override_is_bound_to_each_fact() -> None:
    verdicts = [
        deny(PORT),
        deny(compose(t"{WEB.short} has no port `{81}`")),
        deny(PORT, about=WEB._replace(namespace="bank")),
        deny(PORT, field="status"),
        deny(Text.of("a plug-in's sentence")),
        deny(Text.of("another sentence")),
    ]
    assert len({verdict.list_digests() for verdict in verdicts}) == len(verdicts)


def test_a_rule_cannot_imitate_incomplete_input() -> None:
    real = make_skipped_verdict(Rule("guard", "host", "package guard"))
    assert real.only_lacks_input

    for message in (real.denials[0].message, real.denials[0].key):
        imitation = replace(real, denials=(Denial(message),))
        assert not imitation.only_lacks_input
        assert imitation.list_digests() != real.list_digests()


@pytest.mark.parametrize("secret", ["canary", "shop/canary", "canary reads canary"])
def test_no_field_keeps_a_secret(secret: str) -> None:
    def mask(text: str) -> str:
        return text.replace(secret, "***")

    key = ObjectKey("Secret", "shop", "canary")
    text = compose(t"{key} reads {'canary'}")
    about = None if " " in secret else key
    if "/" in secret:
        text = Text.of(key)
    finding = Finding.of(Severity.NOTE, Check.REFUSED, about, text, reason=secret, snippet=secret)
    diagnostic = replace(Diagnostic.of(Reason.NOTE, text, about), brief=secret)

    assert b"canary" not in dump(replace(finding, application=secret).masked(mask))
    assert b"canary" not in dump(diagnostic.masked(mask))


def test_masking_only_the_strings_also_removes_the_facts() -> None:
    diagnostic = Diagnostic.of(Reason.NOTE, PORT, WEB)
    assert b"web" not in dump(replace(diagnostic, detail="***", subject=""))


def test_a_fact_is_never_read_as_wording() -> None:
    assert compose(t"{'{}'} and {'Charts/web'}").styled == "{} and Charts/web"


@pytest.mark.parametrize("sentence", [t"{1000:,} pods", t"{'web'!r}", t"set it to {{}}"])
def test_a_sentence_that_would_print_differently_is_refused(sentence) -> None:
    with pytest.raises(ValueError, match="a fact"):
        compose(sentence)


def test_a_plug_in_can_pass_only_strings() -> None:
    row = {
        "severity": "fails",
        "check": "refused",
        "object": "Service/shop/web",
        "field": "",
        "message": "Service/web: invalid (kube-apiserver 1.34)",
        "validator": "kube-apiserver 1.34",
    }
    finding = decode(Finding, dump(row))
    assert (finding.about, finding.text.styled) == (WEB, "Service `web`: invalid")

    evidence = decode(Evidence, dump({"notes": ["it's slow"]}))
    assert evidence.diagnostics == (Diagnostic.note("it's slow"),)


def test_an_agent_can_mask_its_notes() -> None:
    done = Done((), notes=("canary",))
    masked = replace(done, notes=tuple("***" for _ in done.notes))
    assert masked.message == "***"
    assert b"canary" not in dump(masked.evidence)
