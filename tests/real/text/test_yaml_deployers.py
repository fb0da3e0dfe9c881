"""kubectl, helm and kustomize read the same as Foretell from each random text that it accepts.

A tool may refuse a text, because it then deploys nothing. For a long run, set
FUZZ_YAML_TEXTS=20000, and FUZZ_YAML_SEED for other texts.
"""

import base64
import json
import os
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any

import pytest

from foretell.errors import AmbiguousYaml, InvalidRequest
from foretell.kubernetes.sources.files.scanning import may_change_in_kustomize
from foretell.kubernetes.sources.objects import parse_objects
from foretell.text.yaml import load_documents, load_plain_documents, load_plain_values
from tests.support.helm.yaml_oracle import CHART, canonicalize
from tests.support.waiting import TIMEOUT

TEXT_COUNT = int(os.environ.get("FUZZ_YAML_TEXTS", "400"))
SEED = int(os.environ.get("FUZZ_YAML_SEED", "1"))
BATCH_SIZE = 250

SCALARS = [
    "a", "b c", "1", "1.0", "0o7", "010", "1e3", "1_0", "0x1f", "true", "~", "", "'no'", '"\\x41"',
    "{}", "[a, b]", "{a: 1}", "a\n    b", "|\n    a\n", "|+\n    a\n\n", ">-\n    a\n    b",
    "'a\n    b'", "!!str 1", "é", "a#b", "a # b",
]  # fmt: skip
ODD_SCALARS = [
    "no", "On", "y", "2001-01-01", "2001-1-1 1:1:1", "1:30", "<<", "=", "-0", "+1", "0b1", ".5",
    "9223372036854775808", "!!int '1'", "!!binary YQ==", "! 1", "!a b", "!!null a", "!!str", "*a",
    "*b", "&a a", "&b {a: 2, b: 2}", "&a {a: 3}", "&a [&a 1]", "&b {<<: *a, b: 4}", "'a\n---\nb'",
    "'a\n%b'", '"a\\\n    b"', "[a: 1]", "[a:b]", "{a:1}", "{a, b}", "[a?b]", "[? a]", '"\\/"',
    ">\n    a\n     b", ">+\n    a\n\n    b\n", ">\n    a",
    "!!map {}", "!!set {a}", "|2\n     a", "{1: a, '1': b}", "{<<: {a: 1}, a: 2}",
]  # fmt: skip
ODD_KEYS = [
    "<<", "<<", "<<", "'<<'", "!!merge <<", "!!merge a", "! <<", "&a <<", "*a ", "1", "'1'", "1.0",
    "yes", "true", "'true'", "A", "!!binary YQ==", "!!str a", "? a\n  ", "=",
]  # fmt: skip
MERGED = ["{a: 5}", "{d: 6}", "*a", "*b", "[*a, *b]", "[{a: 7}, {a: 8}]", "{1: c}", "{<<: {a: 9}}"]
ODD_FIELDS = [
    "items: []", "items:", "items: {}", "items: [ITEM]", "Items: [ITEM]", "item\u017f: []",
    "kind: List", "items: [a]", "items: [~]",
    "Kind: List", "<<: {items: [ITEM]}", "!!merge <<: {items: [ITEM]}", "'<<': {items: [ITEM]}",
    "<<: {kind: Other}", "data: {z: 1}", "metadata: {name: NAMEx}", "Metadata: {name: NAMEx}",
]  # fmt: skip
ODD_SEPARATORS = [
    "--- # a\n", "---\t\n", "---#: a\n", "---a: b\n", "----\n", "--- !!map\n", "--- &a\n", "...\n",
    "...\n---\n", "---\n...\n", "---\n---\n", "%YAML 1.1\n---\n", "---\xa0\n", " ---\n", "", "\n",
    "# a\u2028---\n", "---\r", "\x85---\n", "---\n\ufeff", "\ufeff", "---\n# a\n",
]  # fmt: skip
ODD_CHARACTERS = [
    *"\r\x85\u2028\u2029\ufeff\xa0\t\n #-:,?!&*%'\"\\{}[]|>",
    "\r\n",
    "\n---",
    "\n...",
]


class Generator:
    """Writes ordinary YAML, with something odd at about one in ten places."""

    def __init__(self) -> None:
        self._random = Random(SEED)
        self._count = 0

    def write_values(self) -> str:
        return self._write_stream(lambda: "v:\n" + self._write_map(), self._choose([1], [2]))

    def write_manifests(self) -> str:
        return self._write_stream(self._write_object, self._random.randint(1, 2))

    def _choose(self, usual: Sequence[Any], odd: Sequence[Any]) -> Any:
        return self._random.choice(odd if self._random.random() < 0.1 else usual)

    def _write_stream(self, write_document: Callable[[], str], count: int) -> str:
        text = self._choose(["", "---\n", "# a\n---\n"], ODD_SEPARATORS) + write_document()
        for _ in range(count - 1):
            text += self._choose(["---\n"], ODD_SEPARATORS) + write_document()
        text += self._choose([""], ODD_SEPARATORS)
        for _ in range(self._choose([0, 0, 0, 1], [2])):
            position = self._random.randrange(len(text))
            text = text[:position] + self._random.choice(ODD_CHARACTERS) + text[position:]
        return (text.removesuffix("\n") + "\n").replace("\n", self._choose(["\n"], ["\r\n"]))

    def _write_map(self) -> str:
        lines = [self._choose([""], ["  e: &a {a: 1, c: 1}\n  f: &b {a: 2}\n"])]
        for key in "abc"[: self._random.randint(1, 3)]:
            key = self._choose([key], ODD_KEYS)
            is_merge = "<<" in key or "merge" in key
            value = self._random.choice(MERGED) if is_merge else self._choose(SCALARS, ODD_SCALARS)
            lines.append(f"  {key}: {value}\n")
        return "".join(lines)

    def _write_object(self) -> str:
        self._count += 1
        item = '{"apiVersion": "v1", "kind": "Thing", "metadata": {"name": "NAMEi"}}'
        kind = self._random.choice(["List", "ThingList"])
        shapes = [
            f"apiVersion: v1\nkind: Thing\nmetadata:\n  name: NAME\ndata:\n{self._write_map()}",
            f"apiVersion: v1\nkind: {kind}\nitems: [{self._choose(['ITEM'], ['', 'LIST'])}]\n",
            "ITEM\n",
        ]
        text = self._random.choices(shapes, [6, 1, 1])[0] + self._choose([""], ODD_FIELDS) + "\n"
        text = text.replace("LIST", "{apiVersion: v1, kind: List, items: [ITEM]}")
        return text.replace("ITEM", item).replace("NAME", f"n{self._count}")


Reader = Callable[[Sequence[Path]], Any]
"""Runs a tool on some files, and returns all that it reads. Raises CalledProcessError."""


def run(*command: str | Path) -> str:
    return subprocess.run(command, capture_output=True, check=True, timeout=TIMEOUT).stdout.decode()


def write_accepted(
    directory: Path, write: Callable[[], str], read: Callable[[str], Any]
) -> dict[Path, Any]:
    """Write the texts in which Foretell finds something, and return that for each file."""
    accepted = {}
    for number in range(TEXT_COUNT):
        text = write()
        with suppress(AmbiguousYaml, InvalidRequest):
            if (value := read(text)) is not None:
                accepted[directory / f"text-{number}.yaml"] = value
                (directory / f"text-{number}.yaml").write_bytes(text.encode())
    assert len(accepted) > TEXT_COUNT / 10
    return accepted


def compare(files: Mapping[Path, list[Any]], read: Reader) -> Iterator[tuple[Path, str]]:
    """Yield each file that the tool reads differently, and with "" each that it refuses."""
    ours = sorted(canonicalize(item) for items in files.values() for item in items)
    paths = list(files)
    try:
        theirs = sorted(map(canonicalize, read(paths)))
    except subprocess.CalledProcessError as error:
        named = [path for path in paths if path.name.encode() in error.stderr]
        if refused := paths if len(paths) == 1 else named:
            yield from ((path, "") for path in refused)
            others = {path: files[path] for path in paths if path not in refused}
            yield from compare(others, read) if others else ()
            return
    else:
        if ours == theirs:
            return
        if len(paths) == 1:
            yield paths[0], f"ours {ours}, theirs {theirs}"
            return
    for half in (paths[::2], paths[1::2]):
        yield from compare({path: files[path] for path in half}, read)


def assert_agreement(files: Mapping[Path, list[Any]], read: Reader) -> None:
    items = list(files.items())
    batches = (
        dict(items[start : start + BATCH_SIZE]) for start in range(0, len(items), BATCH_SIZE)
    )
    results = [result for batch in batches for result in compare(batch, read)]
    print(f"{TEXT_COUNT} texts, {len(files)} accepted, {len(results)} refused by the tool")
    differences = [f"{file.read_bytes()!r}: {text}" for file, text in results if text]
    assert not differences, "\n".join(differences)
    assert len(results) < len(files) / 10


def test_kubectl_reads_the_same_objects(real_tool, tmp_path: Path) -> None:
    kubectl = real_tool("kubectl")

    def read(files: Sequence[Path]) -> list[Any]:
        options = (f"--filename={file}" for file in files)
        output = run(kubectl, "label", "--local", "--output=json", "absent-", *options)
        objects = [document.value for document in load_documents(output, source="kubectl")]
        return list(map(drop_empty_metadata, objects))

    assert_agreement(write_accepted(tmp_path, Generator().write_manifests, read_objects), read)


def test_kustomize_reads_the_same_objects(real_tool, tmp_path: Path) -> None:
    """Flux's files are read without kustomize, unless `may_change_in_kustomize`."""
    kustomize = real_tool("kustomize")

    def read_unchanged(text: str) -> list[Any] | None:
        documents = load_plain_documents(text, source="text")
        return None if any(map(may_change_in_kustomize, documents)) else read_objects(text)

    def read(files: Sequence[Path]) -> list[Any]:
        resources = {"resources": [file.name for file in files]}
        (tmp_path / "kustomization.yaml").write_text(json.dumps(resources))
        return read_objects(run(kustomize, "build", tmp_path))

    assert_agreement(write_accepted(tmp_path, Generator().write_manifests, read_unchanged), read)


@pytest.mark.parametrize("tool", ["helm3", "helm4"])
def test_helm_reads_the_same_values(real_tool, tmp_path: Path, tool: str) -> None:
    helm, chart = real_tool(tool), tmp_path / "chart"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text(CHART)
    (chart / "templates" / "values.yaml").write_text("json: {{ toJson .Values | b64enc }}")
    generator, numbers = Generator(), iter(range(TEXT_COUNT))

    def write() -> str:
        return generator.write_values().replace("v:", f"v{next(numbers)}:")

    def read_values(text: str) -> list[Any] | None:
        match load_plain_values(text, source="text"):
            case [document] if isinstance(document.value, dict):
                return [[key, value] for key, value in document.value.items()]
        return None

    def read(files: Sequence[Path]) -> list[Any]:
        output = run(helm, "template", chart, *(f"--values={file}" for file in files))
        values = json.loads(base64.b64decode(output.partition("json: ")[2]))
        return [[key, value] for key, value in values.items()]

    assert_agreement(write_accepted(tmp_path, write, read_values), read)


def read_objects(text: str) -> list[Any]:
    return list(map(drop_empty_metadata, parse_objects(text, "text")))


def drop_empty_metadata(value: dict[str, Any]) -> dict[str, Any]:
    return value | {"metadata": {key: item for key, item in value["metadata"].items() if item}}
