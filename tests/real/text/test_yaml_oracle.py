"""Compare how Foretell and helm (`fromYaml | toJson`) read thousands of scalars."""

import json
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random
from typing import Any

import pytest

from foretell.errors import InvalidRequest
from foretell.text.yaml import dump, load_documents
from tests.support.helm.yaml_oracle import CHART, canonicalize
from tests.support.waiting import TIMEOUT

SEED = 20_04
SAMPLE_COUNT = 3_000
REFUSED = "<refused>"
SPECIAL_CHARACTERS = "ab :#-?,[]{}&*!|>'\"%@`=~\\/.é…\u200b"

TEMPLATE = """\
{{- range .Files.Get "texts.json" | fromJsonArray }}
# {{ fromYaml . | toJson }}
{{- end }}
kind: Oracle
"""

Oracle = Callable[[Sequence[str]], list[Any]]


@pytest.fixture(params=["helm3", "helm4"])
def oracle(
    request: pytest.FixtureRequest, real_tool: Callable[[str], Path], tmp_path: Path
) -> Oracle:
    """Return a function that parses texts with helm. An invalid text becomes REFUSED."""
    helm = real_tool(request.param)

    def read(texts: Sequence[str]) -> list[Any]:
        (tmp_path / "templates").mkdir(exist_ok=True)
        (tmp_path / "Chart.yaml").write_text(CHART)
        (tmp_path / "templates" / "oracle.yaml").write_text(TEMPLATE)
        (tmp_path / "texts.json").write_text(json.dumps(texts))
        command = [str(helm), "template", "oracle", str(tmp_path)]
        process = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
        assert process.returncode == 0, process.stderr
        lines = [line[2:] for line in process.stdout.split("\n") if line.startswith("# {")]
        values = [json.loads(line) for line in lines]
        return [REFUSED if "Error" in value else value for value in values]

    return read


def load_value(text: str) -> Any:
    try:
        documents = load_documents(text, source="text")
    except InvalidRequest:
        return REFUSED
    value = documents[0].value if documents else {}
    return value if isinstance(value, dict) else REFUSED  # fromYaml reads objects


def list_differences(
    texts: Sequence[str], our_values: Sequence[Any], helm_values: Sequence[Any]
) -> list[str]:
    assert len(texts) == len(our_values) == len(helm_values)
    return [
        f"{text!r}: ours {our_value!r}, helm {helm_value!r}"
        for text, our_value, helm_value in zip(texts, our_values, helm_values, strict=True)
        if canonicalize(our_value) != canonicalize(helm_value)
    ]


def generate_scalars(random: Random) -> list[str]:
    """Return numbers of every base, words, digests, dates, and similar text."""
    constants = "y yes true on n no false off null ~ nan inf .nan .inf -.inf <<".split()  # noqa: SIM905
    generators = [
        lambda: "".join(random.choices("0123456789", k=random.randint(1, 22))),
        lambda: "".join(random.choices("0123456789abcdef", k=7)),
        lambda: "".join(random.choices("+-.0123456789eE_xob", k=random.randint(1, 7))),
        lambda: (
            f"{random.choice(['', '+', '-'])}0{random.choice('xXoObB_.')}"
            + "".join(random.choices("01_789af", k=random.randint(0, 5)))
        ),
        lambda: (
            f"{random.randint(-99, 99)}{random.choice(['e', 'E', 'e+', 'e-', ':', '.'])}"
            f"{random.randint(0, 400)}"
        ),
        lambda: "".join(random.choice([char, char.upper()]) for char in random.choice(constants)),
        lambda: f"{random.randint(1, 2999)}-{random.randint(1, 12):02}-{random.randint(1, 31)}",
        lambda: f"{random.uniform(-1e9, 1e9)!r}",
        lambda: "".join(random.choices(SPECIAL_CHARACTERS, k=random.randint(1, 6))),
    ]
    texts = [random.choice(generators)() for _ in range(SAMPLE_COUNT)]
    return [text for text in texts if text[:1] not in "![{"]  # not scalars


def test_plain_scalars_equal_those_of_helm(oracle: Oracle) -> None:
    texts = [f"a: {plain}" for plain in generate_scalars(Random(SEED))]
    assert list_differences(texts, [load_value(text) for text in texts], oracle(texts)) == []


def test_plain_keys_equal_those_of_helm(oracle: Oracle) -> None:
    texts = [f"{plain}: x" for plain in generate_scalars(Random(SEED + 1))]
    assert list_differences(texts, [load_value(text) for text in texts], oracle(texts)) == []


def test_helm_reads_back_what_we_write(oracle: Oracle) -> None:
    random = Random(SEED + 2)
    plain = generate_scalars(random)
    lines = ["\n".join(random.choices([*plain, "", " ", "\t", "\u2028"], k=3)) for _ in range(500)]
    values: list[Any] = [{"a": [text], text: "x"} for text in [*plain, *lines]]
    values += [{"a": random.uniform(-1, 1) * 10.0 ** random.randint(-20, 20)} for _ in range(500)]
    written = [dump(value) for value in values]
    assert list_differences(written, values, oracle(written)) == []
