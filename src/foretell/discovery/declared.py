"""Build the targets of the paths that `discovery.apps` declares (ADR 54).

An entry such as `charts/web: [staging, prod]` gives one target for each environment. Each starts
from a *guess*, a target that discovery would build without the entry. The guess supplies whatever
the entry omits, such as the tool and `values-prod.yaml`.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from pydantic import ValidationError

from foretell.discovery.apps import AppList
from foretell.discovery.manifest_directories import ManifestDirectories
from foretell.discovery.names import PathNames, make_slug
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.discovery.targets import PathTargetBuilder, build_graph
from foretell.discovery.terraform.listed import UNNAMED_ENVIRONMENT, make_template_variables
from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.inventory.load.schema import (
    AppEnvironmentModel,
    AppOptionsModel,
    AppPathModel,
    DiscoveryModel,
)
from foretell.inventory.template import render_in_process
from foretell.kubernetes.helm.values import merge_values
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.model.secret_reference import find_secret_references
from foretell.text.paths import join


def build_declared_targets(
    builder: PathTargetBuilder, guessed_paths: Iterable[str], revision_apps: Sequence[AppList]
) -> Iterator[DiscoveredTarget]:
    """Yield the targets of all entries. Raises InvalidRequest if one is invalid.

    Args:
        guessed_paths: The paths of the other targets, which a declared directory must exclude.
        revision_apps: The entries in each revision's own inventory, if known. Both revisions use
            `builder.apps`, and only take renamed values files from these.
    """
    layout = builder.layout
    directories = ManifestDirectories(builder, guessed_paths)
    for path in sorted(builder.apps.deployed):
        guesses = builder.build(path).targets
        if not (layout.is_package(path) or path in builder.gitops_paths):
            exclude = directories.list_exclusions(path)
            guesses = [replace(guess, exclude=exclude) for guess in guesses]

        for revision in range(len(layout.files.revisions)):
            revision_guesses = [guess for guess in guesses if guess.revision == revision]
            for target in _apply_entry(builder.apps, path, revision_guesses):
                if revision_apps and _has_file_of_other_revision(target, layout.files):
                    # The change adds, renames or deletes a values file together with its entry.
                    # Use the files of this revision's entry. If that lacks the target, drop it.
                    own_targets = _apply_entry(revision_apps[revision], path, revision_guesses)
                    yield from (
                        replace(target, files=own.files)
                        for own in own_targets
                        if own.names == target.names
                    )
                else:
                    yield target


def _has_file_of_other_revision(target: DiscoveredTarget, files: RepositoryFiles) -> bool:
    is_typo = not files.files.issuperset(target.files)  # no revision has the file
    return not is_typo and not files.revisions[target.revision].files.issuperset(target.files)


def _apply_entry(
    apps: AppList, path: str, guesses: Sequence[DiscoveredTarget]
) -> list[DiscoveredTarget]:
    """Return the targets of a path's entry, given the guesses for that path in one revision."""
    entry = apps.deployed.get(path)
    if not (entry and guesses):
        return []

    options = [_OptionLayers(apps.defaults, entry, env) for env in entry.environments]
    targets = [_make_target(layers, guesses) for layers in options]
    are_values_known = all(
        target.files or any(map(_sets_values_files, layers))
        for target, layers in zip(targets, options, strict=True)
    )
    if are_values_known:
        return targets

    # An environment has no known values file, perhaps because `production` uses `values-prod.yaml`.
    # Keep the guesses for the files that no target uses, so that changes to them aren't hidden.
    used_files = {file for target in targets for file in target.files}
    for guess in guesses:
        if any(file not in used_files and not apps.is_undeployed(file) for file in guess.files):
            targets.append(guess)
    return targets


class _OptionLayers(NamedTuple):
    """The three levels of `discovery.apps` that can set options. Later ones take precedence."""

    defaults: AppOptionsModel
    entry: AppPathModel
    environment: AppEnvironmentModel


def _sets_values_files(options: AppOptionsModel) -> bool:
    return "values_files" in options.model_fields_set  # an explicit `[]` counts


def _make_target(layers: _OptionLayers, guesses: Sequence[DiscoveredTarget]) -> DiscoveredTarget:
    declared_name = layers.entry.name
    environment, _, cluster = layers.environment.name.partition("/")
    guess = _choose_guess(guesses, environment, cluster)
    # `default` stands for "no environment", except in helmfile, where it's a real one.
    is_unnamed = environment == UNNAMED_ENVIRONMENT and guess.tool is not Tool.HELMFILE
    names = PathNames(declared_name or guess.deployment, "" if is_unnamed else environment, cluster)

    options = _render_options(guess, names, layers)
    target = replace(
        guess,
        deployment=names.deployment,
        environment=names.environment,
        resource=cluster,
        namespace=options.namespace,
        is_declared=True,
        has_declared_name=bool(declared_name),
    )
    if not guess.is_chart:
        return target

    files = guess.files
    if _sets_values_files(options):
        files = tuple(join(guess.path, file).lstrip("/") for file in options.values_files)
    release_name = options.release_name or make_slug(declared_name or guess.release_name)
    return replace(target, release_name=release_name, files=files, values=options.values)


def _choose_guess(
    guesses: Sequence[DiscoveredTarget], environment: str, cluster: str
) -> DiscoveredTarget:
    """For `prod/eu`, return the guess for `prod-eu` or `prod`, or else one without values files."""
    by_environment = {guess.helmfile_environment: guess for guess in guesses}
    by_environment |= {guess.environment: guess for guess in guesses}
    for name in (f"{environment}-{cluster}", environment):
        if name in by_environment:
            return by_environment[name]

    fallback = replace(guesses[0], files=())
    # Only a helmfile that defines environments gets the name. Any other is deployed as it is.
    if any(guess.helmfile_environment not in ("", UNNAMED_ENVIRONMENT) for guess in guesses):
        return replace(fallback, helmfile_environment=environment)
    return fallback


def _render_options(
    guess: DiscoveredTarget, names: PathNames, layers: _OptionLayers
) -> AppOptionsModel:
    """Merge the layers, and fill in templates such as `values-{{ environment.name }}.yaml`."""
    location = f"discovery.apps, for {guess.path or '.'}"
    path_layers = layers.entry, layers.environment  # the defaults may be meant for other paths
    if not guess.is_chart and any(layer.values or layer.values_files for layer in path_layers):
        raise InvalidRequest(f"{location}: only a chart takes values, and this has no Chart.yaml")

    keys = set(AppOptionsModel.model_fields)
    templates: dict[str, object] = {}
    for layer in layers:
        explicit_options = layer.model_dump(include=keys, by_alias=True, exclude_unset=True)
        templates = merge_values(templates, explicit_options)

    try:
        rendered = render_in_process(templates, make_template_variables(guess.path, names))
        options = AppOptionsModel.model_validate(rendered)
    except (InvalidRequest, ValidationError) as error:
        raise InvalidRequest(f"{location}: {error}") from error

    if any(find_secret_references(options.values)):
        raise InvalidRequest(
            f"{location}: a map with only `env` or `file` would refer to a secret. Put this "
            "value into one of the valuesFiles"
        )
    return options


def find_declared_files(
    files: RepositoryFiles, url: str, settings: DiscoveryModel, paths: Iterable[str]
) -> dict[str, bool]:
    """Map files to whether `discovery.apps` deploys them, omitting those that it doesn't cover.

    A file is covered if all the outermost overlays and charts that read it have an entry.
    """
    graph, _ = build_graph(files, url, settings)
    apps = AppList(settings.apps, graph.layout)

    is_deployed = {}
    for path in paths:
        readers = graph.find_outermost_readers(path) or {path}
        if all(map(apps.is_listed, readers)):
            is_deployed[path] = any(map(apps.is_deployed, readers))
        elif apps.is_undeployed(path) and readers <= graph.layout.charts.keys():
            is_deployed[path] = False  # a values file that no environment of its chart uses
    return is_deployed
