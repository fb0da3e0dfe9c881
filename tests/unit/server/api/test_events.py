"""Event ids, and parsing a stream of events."""

from collections.abc import AsyncIterator

import pytest

from foretell.cli.shared.client import ServerEvent, parse_events
from foretell.server.api.events import parse_sent_bitmap


@pytest.mark.parametrize(
    "event_id", [None, "", "x", "-1", "+1", "0x1", " 1", "1_0", "F", "f" * 100_001]
)
def test_an_unknown_event_id_is_the_empty_set(event_id: str | None) -> None:
    assert parse_sent_bitmap(event_id) == 0


@pytest.mark.parametrize("sent_targets", [0, 1, 5, 2**1000 - 1])
def test_an_event_id_is_the_set_of_sent_targets(sent_targets: int) -> None:
    assert parse_sent_bitmap(f"{sent_targets:x}") == sent_targets


async def read_events(text: str) -> list[ServerEvent]:
    async def stream_lines() -> AsyncIterator[str]:
        for line in text.split("\n"):
            yield line

    return [event async for event in parse_events(stream_lines())]


async def test_events_are_parsed_as_the_html_standard_describes() -> None:
    text = 'retry: 1\n\n: beat\n\nevent: a\nid: 7\ndata: {"x":\ndata:1}\n\ndata: {"y": 2}\n\n'
    assert await read_events(text) == [
        ServerEvent("a", "7", {"x": 1}),
        ServerEvent("message", "", {"y": 2}),
    ]


async def test_an_incomplete_event_is_ignored() -> None:
    assert await read_events('event: a\ndata: {"x": 1}') == []
