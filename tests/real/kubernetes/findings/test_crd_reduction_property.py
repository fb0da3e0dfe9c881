"""The real API server gives the same answers with a whole CRD and with its reduced copy."""

import asyncio
import json
import os
import random
import re
from contextlib import aclosing
from pathlib import Path
from typing import Any

from foretell.kubernetes.findings.validation.client import DryRunClient, is_accepted
from foretell.kubernetes.findings.validation.crd_reduction import reduce_crd, reduce_crds
from foretell.kubernetes.findings.validation.dry_run import (
    DryRun,
    DryRunStep,
    MissingApi,
    make_object,
)
from foretell.kubernetes.findings.validation.session import perform_dry_run
from foretell.system.api_server import ApiServers
from foretell.system.net.http import Response
from foretell.system.settings import Settings
from foretell.system.toolchain import Toolchain

Object = dict[str, Any]
SEED = int(os.environ.get("CRD_SEED", "0"))
CRD_COUNT = 16
INTEGER = {"type": "integer"}


def make_schema(rng: random.Random, depth: int) -> Object:
    shape = rng.choice(["object", "object", "list", "map", "leaf"]) if depth else "leaf"
    if shape == "leaf":
        return rng.choice(
            [
                {"type": "integer", "maximum": 9},
                {"type": "integer", "default": rng.randrange(9)},
                {"type": "string", "enum": ["a", "b"]},
                {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
            ]
        )
    child = make_object_schema(rng, depth - 1)
    if shape == "list":
        return {"type": "array", "maxItems": 2, "items": child}
    if shape == "map":
        return {"type": "object", "maxProperties": 2, "additionalProperties": child}
    return child


def make_object_schema(rng: random.Random, depth: int) -> Object:
    properties = {name: make_schema(rng, depth) for name in "abcd"}
    schema: Object = {"type": "object", "properties": properties}
    feature = rng.randrange(10)
    if feature == 0:
        schema["required"] = ["d"]
    elif feature == 1:
        schema["x-kubernetes-validations"] = [{"rule": "!has(self.b) || has(self.c)"}]
    elif feature == 2:
        schema["anyOf"] = [{"required": ["c"]}, {"required": ["d"]}]
    elif feature == 3:
        properties["e"] = {"type": "object", "properties": dict.fromkeys("xy", INTEGER)}
        properties["e"]["default"] = {"y": 1}
    return schema


def make_value(rng: random.Random, schema: Object) -> Any:
    if "items" in schema:
        return [make_value(rng, schema["items"])]
    if "additionalProperties" in schema:
        return {"key": make_value(rng, schema["additionalProperties"])}
    if schema["type"] == "object":
        children = schema.get("properties", {}).items()
        return {name: make_value(rng, child) for name, child in children if rng.random() < 0.4}
    return rng.choice("aaaaaaabbbbbbbz") if schema["type"] == "string" else rng.randrange(11)


def add_unknown_field(rng: random.Random, value: Object) -> None:
    """Add one, because server-side apply names a random one of several."""
    children = [child for child in value.values() if isinstance(child, dict)]
    if children:
        add_unknown_field(rng, rng.choice(children))
    else:
        value["typo"] = 1


def make_crd(kind: str, schemas: dict[str, Object]) -> Object:
    versions = [
        {
            "name": name,
            "served": True,
            "storage": name == "v1",
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": schema}}},
        }
        for name, schema in schemas.items()
    ]
    names = {"kind": kind, "plural": kind.lower()}
    spec = {"group": "zoo.test", "scope": "Cluster", "names": names, "versions": versions}
    name = f"{kind.lower()}.zoo.test"
    return make_object("apiextensions.k8s.io/v1", "CustomResourceDefinition", name, spec=spec)


def make_case(rng: random.Random) -> tuple[dict[str, Object], list[Object]]:
    """Return a schema for each version, and the old and the new `spec` of an object."""
    schema = make_object_schema(rng, depth=2)
    # Only the stored version has a default for this field.
    served = schema | {"properties": schema["properties"] | {"f": {"type": "integer"}}}
    field = {"f": {"type": "integer", "default": 7}}
    stored = schema | {"properties": schema["properties"] | field}
    specs = [make_value(rng, schema) for _ in range(2)]
    if rng.random() < 0.4:
        add_unknown_field(rng, specs[1])
    return {"v1": stored, "v2": served}, specs


def read_answer(response: Response) -> tuple[int, object, str]:
    body = response.json()
    causes = body.get("details", {}).get("causes")
    # Only a CRD with a rule in any branch adds this remark to a refusal. Findings leave it out.
    causes = [cause for cause in causes or () if "rules were not checked" not in cause["message"]]
    error = sorted(map(json.dumps, causes)) or body.get("message", "")
    answer = body.get("spec") if is_accepted(response) else re.sub(r"[Kk]ind\d+\w+", "", str(error))
    return response.status, answer, response.headers.get("warning", "")


async def answer(client: DryRunClient, objects: list[Object]) -> list[tuple[int, object, str]]:
    writes = client.apply, client.apply_client_side
    return [read_answer(await write(value)) for value in objects for write in writes]


async def test_a_reduced_crd_gives_the_same_answers(api_server_tools: Path, monkeypatch) -> None:
    cases = [make_case(random.Random(f"{SEED} {number}")) for number in range(CRD_COUNT)]
    # An object that has none of the declared fields.
    schema = {"type": "object", "properties": {"a": INTEGER}}
    cases.append(({"v1": schema, "v2": schema}, [{"typo": 1}]))

    crds, objects = [], []
    for number, (schemas, specs) in enumerate(cases):
        for kind in (f"Kind{number}whole", f"Kind{number}reduced"):
            objects.append([make_object("zoo.test/v2", kind, "a", spec=spec) for spec in specs])
            crds.append(make_crd(kind, schemas))
        crds[-1] = reduce_crd(crds[-1], objects[-1])

    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(api_server_tools))
    async with aclosing(ApiServers(Toolchain(Settings()))) as servers, servers.borrow("") as server:
        client = DryRunClient(server)
        for crd in crds:
            assert is_accepted(await client.apply(crd))
        # Concurrently, because the server delays each creation shortly after that of its CRD.
        answers = await asyncio.gather(*(answer(client, versions) for versions in objects))

    assert answers[1::2] == answers[::2]
    assert len(json.dumps(crds[1::2])) < 0.8 * len(json.dumps(crds[::2]))
    seen = str(answers)
    for text in ("not declared in schema", "unknown field", "failed rule", "Required", "'f': 7"):
        assert text in seen or SEED, "the default cases cover each kind of answer"


async def test_equal_crds_are_installed_once_and_others_are_removed(
    api_server_tools: Path, monkeypatch
) -> None:
    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(api_server_tools))
    crd = make_crd("Cage", {"v1": {"type": "object", "properties": {"a": INTEGER}}})
    path = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{crd['metadata']['name']}"

    async with aclosing(ApiServers(Toolchain(Settings()))) as servers:

        async def run(name: str, *crd_steps: DryRunStep) -> tuple[object, object]:
            cage = DryRunStep(None, make_object("zoo.test/v1", "Cage", name, spec={"a": 1}))
            result = await perform_dry_run(servers, DryRun((*crd_steps, cage)))
            async with servers.borrow("") as server:
                stored = (await server.http.request("GET", path)).json()
            return result.failures, stored["metadata"].get("uid")

        first = await run("a", DryRunStep(crd, None))
        assert first[0] == {}
        assert first[1]
        assert await run("b", DryRunStep(crd, None)) == first
        assert await run("c") == ({0: MissingApi.NO_CRD}, None)


def test_only_a_crd_that_does_not_change_is_reduced() -> None:
    fields = dict.fromkeys("abc", INTEGER)
    crd = make_crd("Cage", {"v1": {"type": "object", "properties": fields}})
    cage = DryRunStep(None, make_object("zoo.test/v1", "Cage", "a", spec={"c": 1}))
    steps = [DryRunStep(crd, None), DryRunStep(crd, crd), DryRunStep(crd, None, is_deletion=True)]

    stored, *others = reduce_crds([*steps, cage])

    kept = {name: fields[name] for name in "ac"}
    assert stored.before == make_crd("Cage", {"v1": {"type": "object", "properties": kept}})
    assert others == [*steps[1:], cage]
