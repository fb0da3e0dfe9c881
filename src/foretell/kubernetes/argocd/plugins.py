"""Substitute a built-in tool for a config management plug-in, which only Argo CD can run.

Many plug-ins only wrap Helm or Kustomize. Users declare such an *equivalent* in Foretell's config:

    plugins:
      helm-*:
        helm: {valueFiles: [$ARGOCD_ENV_STAGE.yaml]}

If an Application passes the plug-in an input that the equivalent never uses, the real output may
differ from ours, so that input is reported, unless the equivalent lists it in `ignoredEnv`.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any

from foretell.errors import NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.argocd.environment import BuildEnvironment
from foretell.kubernetes.ci_scripts.command_parser import parse_arguments
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import ArgoSource
from foretell.prose import compose
from foretell.reasons import Reason

_ENV_PREFIX = "ARGOCD_ENV_"
_WHOLE_VARIABLE = re.compile(r"\$(?:ARGOCD_\w++|\{ARGOCD_\w++\})")
_PLAIN_PATH = re.compile(r"[\w.][\w./@+=-]*+")
"""Argo CD reads a glob, a URL or an absolute path in `valueFiles` in other ways than helm does."""
_SET_OPTIONS = ("--set", "--set-string", "--set-file")
_HELM_OPTIONS = ("--values", *_SET_OPTIONS, "--namespace")


def find_equivalent(source: ArgoSource, plugin: Fields) -> Fields:
    """Return the entry of `plugins` with the plug-in's name, or else the first matching glob."""
    name = plugin.get_str("name")
    matching_keys = (key for key in source.plugins if fnmatchcase(name, key))
    key = name if name in source.plugins else next(matching_keys, None)
    if key is None:
        title = f"plug-in {name}".rstrip()
        raise NotRenderable(
            compose(t"only Argo CD can run the {title}").advise(
                t"If it only wraps kustomize or helm, add it to `plugins` in the inventory"
            ),
            Reason.PLUGIN,
        )
    return Fields(source.plugins[key], f"plugins.{key}.")


def add_plugin_variables(environment: BuildEnvironment, source: ArgoSource, plugin: Fields) -> None:
    """Add the `KUBE_*` variables, and `ARGOCD_ENV_NAME` for each entry of `plugin.env`.

    Mirrors `getPluginEnvs` in reposerver/repository/repository.go (Argo CD 3.5.13), except that an
    entry here can also refer to an earlier one.
    """
    environment.values.update(source.plugin_variables)
    for entry in plugin.get_maps("env"):
        value = environment.substitute(entry.get_str("value"))
        environment.values[_ENV_PREFIX + entry.get_str("name")] = value


def expand_helm_options(helm: Fields, environment: BuildEnvironment) -> Fields:
    """Return an equivalent's `helm` as an Application would write it, without `args`.

    Raises NotRenderable if `args` has an option without such a field.
    """
    fields = dict(helm.value)
    for key in ("values", "releaseName"):
        if _WHOLE_VARIABLE.fullmatch(helm.get_str(key)):
            fields[key] = environment.substitute(helm.get_str(key))

    # `HelmOptions` substitutes variables again, which a shell doesn't.
    words = environment.substitute(helm.get_str("args")).replace("$", "$$").split()
    positional, options, switches = parse_arguments(words)
    files = [*options["--values"], *(text.partition("=")[2] for text in options["--set-file"])]
    is_supported = {*options, *switches} <= {*_HELM_OPTIONS, "--include-crds"}
    has_values = all("=" in text for option in _SET_OPTIONS for text in options[option])
    if positional or not (is_supported and has_values and all(map(_PLAIN_PATH.fullmatch, files))):
        # The words may be secret.
        message = compose(t"{helm.prefix}args has an unsupported option or path").advise(
            t"Use only --include-crds and {', '.join(_HELM_OPTIONS)}, with relative paths"
        )
        raise NotRenderable(message, Reason.PLUGIN)

    fields["valueFiles"] = [*helm.get_strs("valueFiles"), *options["--values"]]
    added = list(_list_parameters(options))
    for key in ("parameters", "fileParameters"):
        fields[key] = [entry.value for entry in helm.get_maps(key)]
        fields[key] += [entry for entry_key, entry in added if entry_key == key]
    if options["--namespace"]:
        fields["namespace"] = options["--namespace"][-1]
    if "args" in helm and ("skipCrds" not in helm or switches):
        fields["skipCrds"] = "--include-crds" not in switches
    return replace(helm, value=fields)


def _list_parameters(options: Mapping[str, Sequence[str]]) -> Iterator[tuple[str, dict[str, Any]]]:
    for option in _SET_OPTIONS:
        for assignment in options[option]:
            name, _, value = assignment.partition("=")
            if option == "--set-file":
                yield "fileParameters", {"name": name, "path": value}
            else:
                yield "parameters", {"name": name, "value": value, "forceString": option != "--set"}


def check_plugin_inputs(
    plugin: Fields, environment: BuildEnvironment, ignored_env: Sequence[str]
) -> list[RenderProblem]:
    """Report the plug-in's `parameters`, and each `env` entry that is neither used nor ignored.

    Raises NotRenderable if `$KUBE_VERSION` was substituted, but isn't configured.
    """
    if "KUBE_VERSION" in environment.used and not environment.values.get("KUBE_VERSION"):
        raise NotRenderable(
            "the Application uses $KUBE_VERSION. Set `kubeVersion` in the agent's config",
            Reason.MISSING_SETTING,
        )

    names = (entry.get_str("name") for entry in plugin.get_maps("env"))
    unused = [
        f"env {name}"
        for name in names
        if _ENV_PREFIX + name not in environment.used
        and not any(fnmatchcase(name, pattern) for pattern in ignored_env)
    ]
    if plugin.value.get("parameters"):
        unused.append("parameters")
    return [
        RenderProblem(
            f"the Application sets {plugin.prefix}{name}, but the inventory's entry in `plugins` "
            "doesn't use it",
            Reason.PLUGIN,
            lacks_objects=False,
        )
        for name in unused
    ]
