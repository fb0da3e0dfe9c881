"""A listed chart's plan fails if the change breaks helm, unless a placeholder is allowed.

The expected result comes from running helm with the listed inputs, and with the options of each
command that may deploy the release. It shares no code with Foretell.
"""

import asyncio
import json
import os
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp

from hypothesis import HealthCheck, assume, given, settings
from hypothesis import strategies as st

from foretell.frozen import replace
from tests.support.everyday.plans import Shop
from tests.support.git import write_files

KEYS = ("queue.name", "queue.url", "db.host")
READS = (
    '"{{ .Values.KEY }}"',
    "{{ required `a value` .Values.KEY }}",
    "{{ .Values.KEY | b64enc }}",
    '"{{ include "KEY" . }}"',
)
HELPERS = "".join(f'{{{{ define "{key}" }}}}{{{{ .Values.{key} }}}}{{{{ end }}}}' for key in KEYS)
MAY_DEPLOY = {
    "web chart -n shop -f chart/values-prod.yaml": True,
    "$NAME chart -n $NAMESPACE --values ${VALUES_FILE}": True,
    "web chart -n shop -f chart/values-preview.yaml": False,
    "$NAME chart -n preview -f $VALUES": False,
}
KEY_SETS = st.frozensets(st.sampled_from(KEYS))


@dataclass(frozen=True)
class Revision:
    """How the template reads each key, the keys in the values and the entry, and the commands."""

    reads: dict[str, str]
    values: frozenset[str]
    placeholders: frozenset[str]
    commands: dict[str, frozenset[str]]

    def make_files(self) -> dict[str, str]:
        values: dict[str, dict[str, str]] = {}
        for parent, name in (key.split(".") for key in sorted(self.values)):
            values.setdefault(parent, {})[name] = "text"
        entry = {
            "environments": ["prod"],
            "namespace": "shop",
            "valuesFiles": ["values-prod.yaml"],
            "placeholders": sorted(self.placeholders),
        }
        lines = (f"  {key}: {read.replace('KEY', key)}\n" for key, read in self.reads.items())
        steps = [
            {"run": " ".join(["helm upgrade", arguments, *list_set_options(keys)])}
            for arguments, keys in self.commands.items()
        ]
        return {
            "foretell.yaml": json.dumps({"discovery": {"apps": {"paths": {"chart": entry}}}}),
            ".github/workflows/deploy.yml": json.dumps({"steps": steps}),
            "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
            "chart/values-prod.yaml": json.dumps(values),
            "chart/values-preview.yaml": "",
            "chart/templates/_helpers.tpl": HELPERS,
            "chart/templates/web.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n"
            f"data:\n  color: red\n{''.join(lines)}",
        }

    def renders(self, keys: Iterable[str] = ()) -> bool:
        """Return whether helm accepts the listed inputs, with `--set` for these keys."""
        files = self.make_files()
        chart = tuple(item for item in files.items() if item[0].startswith("chart/"))
        return helm_accepts(chart, frozenset({*self.placeholders, *keys}))


@cache  # many examples have the same base, and many commands the same keys
def helm_accepts(files: tuple[tuple[str, str], ...], keys: frozenset[str]) -> bool:
    with TemporaryDirectory() as directory:
        write_files(Path(directory), dict(files))
        command = [os.environ["FORETELL_HELM"], "template", "chart", "-f", "chart/values-prod.yaml"]
        command += list_set_options(keys)
        done = subprocess.run(command, cwd=directory, capture_output=True, check=False)
    return done.returncode == 0


def list_set_options(keys: Iterable[str]) -> list[str]:
    return [f"--set={key}=text" for key in sorted(keys)]


@st.composite
def changes(draw: st.DrawFn) -> tuple[Revision, Revision]:
    """Return a base that has its values, and a head that reads one more key or loses its value."""
    reads = draw(st.dictionaries(st.sampled_from(KEYS), st.sampled_from(READS), max_size=2))
    key = draw(st.sampled_from(KEYS))
    nearly_all = KEY_SETS | st.just(frozenset(KEYS))
    commands = draw(st.dictionaries(st.sampled_from(list(MAY_DEPLOY)), nearly_all, min_size=1))
    base = Revision(reads, frozenset(reads), frozenset(), commands)

    head = replace(base, values=base.values - {key})
    if key not in reads:
        head = replace(head, reads=reads | {key: draw(st.sampled_from(READS))})
    placeholders = draw(st.sampled_from([(), (), (), (key,), ("other",)]))
    return base, replace(head, placeholders=frozenset(placeholders))


@settings(
    max_examples=settings().max_examples * 2 // 3,  # each example runs helm many times
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
@given(change=changes())
def test_a_plan_fails_exactly_if_the_change_breaks_a_deployment(
    shop: Shop, change: tuple[Revision, Revision]
) -> None:
    base, head = change
    assume(base.renders())
    deploying = [keys for arguments, keys in head.commands.items() if MAY_DEPLOY[arguments]]
    is_broken = not all(head.renders(keys) for keys in deploying or [frozenset()])

    shop = replace(shop, directory=Path(mkdtemp(dir=shop.directory)))
    shop.propose(base.make_files(), head.make_files())
    result = asyncio.run(shop.plan_on_laptop("--no-validate"))

    assert result.code == int(is_broken), result.messages
    assert ("`placeholders`" in result.messages) is is_broken
