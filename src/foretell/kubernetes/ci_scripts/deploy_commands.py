"""Select the helm commands that may deploy one release of a chart.

A command counts unless its own words rule the release out, so a variable can stand for anything.
For the release `web` with `values-prod.yaml`:

    helm upgrade web ./chart -f values-prod.yaml       may deploy it
    helm upgrade $NAME ./chart -f $VALUES              may deploy it
    helm upgrade web ./chart -f values-preview.yaml    has other values
    helm upgrade pr-$NUMBER ./chart -f $VALUES         has another name
"""

import posixpath
from collections import defaultdict
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase

from foretell.kubernetes.ci_scripts.command_parser import UNKNOWN_TEXT, HelmCommand
from foretell.kubernetes.sources.problems import DeployCommand
from foretell.kubernetes.sources.specs import GitPath, Release
from foretell.text.paths import join


def select_deploy_commands(
    commands: Sequence[HelmCommand], release: Release, chart_name: str, file_names: frozenset[str]
) -> tuple[DeployCommand, ...]:
    """Return those of a chart's commands that may deploy the release.

    Args:
        file_names: The base names of the repository's files.
    """
    directory = release.chart.path if isinstance(release.chart, GitPath) else chart_name
    defaults = join(directory, "values.yaml")
    files = [path for file in release.values_files if (path := join(file.path)) != defaults]
    candidates = [
        command
        for command in commands
        if not command.may_be_test and _may_pass(command, files, defaults, file_names)
    ]

    candidates = _narrow(
        [(command.release, command) for command in candidates],
        release.name,
        is_default=release.name in (chart_name, posixpath.basename(directory)),
    )
    # Without `--namespace`, the kubeconfig chooses one.
    candidates = _narrow(
        [(command.namespace or UNKNOWN_TEXT, command) for command in candidates],
        release.namespace,
        is_default=release.namespace in ("", "default"),
    )
    return tuple(dict.fromkeys(_describe(candidates)))


def _may_pass(
    command: HelmCommand, files: Sequence[str], defaults: str, file_names: frozenset[str]
) -> bool:
    """Return whether a command may pass these values files, besides the chart's `defaults`."""
    patterns = command.options.get("--values", ())
    if not files:
        return all(
            _may_name(pattern, defaults) or posixpath.basename(pattern) not in file_names
            for pattern in patterns
        )
    if command.has_unknown_options or (command.reuses_values and not patterns):
        return True
    return all(any(_may_name(pattern, file) for pattern in patterns) for file in files)


def _may_name(pattern: str, path: str) -> bool:
    """Return whether a command's argument may be this file. It can run in any directory.

    >>> [_may_name(one, "envs/prod/a.yaml") for one in ("../prod/*.yaml", "*", "envs/dev/a.yaml")]
    [True, True, False]
    """
    suffix = join(pattern).rpartition("../")[2].removeprefix("*/")
    return fnmatchcase(f"/{path}", f"*/{suffix}") or suffix.endswith(f"/{path}")


def _narrow(
    patterns: Sequence[tuple[str, HelmCommand]], name: str, *, is_default: bool
) -> list[HelmCommand]:
    """Return the commands whose pattern fits a name of the release.

    An entry needn't state the real name. So a default rules commands out only if another has it.
    """
    is_real = not is_default or any(pattern == name for pattern, _ in patterns)
    return [command for pattern, command in patterns if not is_real or fnmatchcase(name, pattern)]


def _describe(commands: Sequence[HelmCommand]) -> Iterator[DeployCommand]:
    """Yield each command with its keys. `--reuse-values` adds those of the same release."""
    keys_by_release = defaultdict[tuple[str, ...], set[tuple[str, ...]]](set)
    certain_by_release = defaultdict[tuple[str, ...], set[tuple[str, ...]]](set)
    for command in commands:
        keys = set(command.list_set_keys())
        keys_by_release[_identify_release(command)] |= keys
        certain_by_release[_identify_release(command)] |= keys - command.uncertain_keys

    for command in commands:
        keys = set(command.list_set_keys())
        certain_keys = keys - command.uncertain_keys
        if command.reuses_values:
            keys = keys_by_release[_identify_release(command)]
            certain_keys = certain_by_release[_identify_release(command)]
        yield DeployCommand(
            command.file, command.line, tuple(sorted(keys)), tuple(sorted(keys - certain_keys))
        )


def _identify_release(command: HelmCommand) -> tuple[str, ...]:
    """Return a key for a command's release. A variable may have another value in each file."""
    has_variable = UNKNOWN_TEXT in command.release + command.namespace
    return command.release, command.namespace, command.file if has_variable else ""
