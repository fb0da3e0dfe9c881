"""Generate reports with hostile text, and check that their Markdown is well-formed."""

import re
from collections.abc import Iterator

from hypothesis import strategies as st
from markdown_it import MarkdownIt
from markdown_it.token import Token

from foretell.frozen import replace
from foretell.model.invocation import Status
from foretell.model.plan import PlanStatus, TargetId
from foretell.model.results.change import Action, ResourceChange
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import TargetState
from foretell.model.status.summary import summarize
from tests.support.report.random_reports import HOSTILE_TEXTS, RandomValues

PARSER = MarkdownIt("commonmark", {"html": True}).enable(["table", "strikethrough"])
DETAILS_START = re.compile(r"<details>\n<summary>[^<>]*</summary>\n?")
DIFF_TITLE = re.compile(r"<p><b>[^<>]*</b></p>\n?")
DETAILS_END = re.compile(r"</details>\n?")
# Text that GitHub interprets even if the markup is escaped.
GITHUB_SYNTAX = re.compile(
    r"@\w|#\d|://|\bwww\.|\bGH-\d|:[\w+-]*[a-z][\w+-]*:|:\+1:", re.IGNORECASE
)
UNPRINTABLE = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f\ud800-\udfff\u202a-\u202e\u2066-\u2069]")
seeds = st.integers(0, 2**32)
hostile_texts = st.lists(st.sampled_from(HOSTILE_TEXTS) | st.text(max_size=5), max_size=6).map(
    "".join
)


def parse_tokens(text: str) -> Iterator[Token]:
    for token in PARSER.parse(text):
        yield token
        yield from token.children or ()


def assert_well_formed(text: str) -> None:
    """Assert that folds are closed and not nested, and that no HTML, link or mention gets in."""
    depth = 0
    lines = re.split("\r\n|\r|\n", text)
    for token in parse_tokens(text):
        assert token.type not in ("html_inline", "image", "link_open"), token
        if token.type == "html_block":
            steps = {DETAILS_START: 1, DETAILS_END: -1, DIFF_TITLE: 0}
            (step,) = (step for pattern, step in steps.items() if pattern.fullmatch(token.content))
            depth += step
            assert 0 <= depth <= 1
            assert not GITHUB_SYNTAX.search(token.content)
        elif token.type == "fence":
            assert token.map is not None
            assert lines[token.map[1] - 1] == token.markup
        elif token.type == "text":
            assert not GITHUB_SYNTAX.search(token.content), token.content
    assert depth == 0
    assert not UNPRINTABLE.search(text)


def make_report(count: int, **overrides: object) -> PlanReport:
    random = RandomValues(7, ["a-rather-long-name-of-a-target-somewhere"])
    change = ResourceChange("Deployment", "web", Action.MODIFY, diff="-a\n+b\n")
    result = replace(random.result(), has_changes=True, resources=(change,))
    invocation = replace(
        random.invocation(), status=Status.COMPLETED, results=(result,), verdicts=()
    )
    first: TargetState = replace(
        random.target(), environment_name="production", invocations=(invocation,)
    )
    targets = aggregate_targets(
        [replace(first, id=TargetId(str(n)), resource_name=f"cluster-{n:04}") for n in range(count)]
    )
    return replace(
        random.report(),
        status=PlanStatus.COMPLETED,
        reason=None,
        targets=targets,
        summary=summarize(targets),
        **overrides,  # type: ignore[arg-type]
    )
