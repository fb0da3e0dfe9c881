"""Substitute a built-in tool for a config management plug-in, which only Argo CD can run.

Many plug-ins only wrap Helm or Kustomize. Users declare such an *equivalent* in Foretell's config:

    plugins:
      helm-*:
        helm: {valueFiles: [$ARGOCD_ENV_STAGE.yaml]}

If an Application passes the plug-in an input that the equivalent never uses, the real output may
differ from ours, so that input is reported.
"""

from fnmatch import fnmatchcase

from foretell.errors import NotRenderable
from foretell.kubernetes.argocd.environment import BuildEnvironment
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import ArgoSource
from foretell.prose import compose
from foretell.reasons import Reason

_ENV_PREFIX = "ARGOCD_ENV_"


def find_equivalent(source: ArgoSource, plugin: Fields) -> Fields:
    """Return the entry of `plugins` with the plug-in's name, or else the first matching glob."""
    name = plugin.get_str("name")
    matching_keys = (key for key in source.plugins if fnmatchcase(name, key))
    key = name if name in source.plugins else next(matching_keys, None)
    if key is None:
        raise NotRenderable(
            compose("only Argo CD can run the {}", f"plug-in {name}".rstrip()).advise(
                "If it only wraps kustomize or helm, add it to `plugins` in the inventory"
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


def check_plugin_inputs(plugin: Fields, environment: BuildEnvironment) -> list[RenderProblem]:
    """Report the plug-in's `parameters`, and each `env` entry that was never substituted.

    Raises NotRenderable if `$KUBE_VERSION` was substituted, but isn't configured.
    """
    if "KUBE_VERSION" in environment.used and not environment.values.get("KUBE_VERSION"):
        raise NotRenderable(
            "the Application uses $KUBE_VERSION. Set `kubeVersion` in the agent's config",
            Reason.MISSING_SETTING,
        )

    names = (entry.get_str("name") for entry in plugin.get_maps("env"))
    ignored = [f"env {name}" for name in names if _ENV_PREFIX + name not in environment.used]
    if plugin.value.get("parameters"):
        ignored.append("parameters")
    return [
        RenderProblem(
            f"the Application sets {plugin.prefix}{name}, but the inventory's entry in `plugins` "
            "doesn't use it",
            Reason.PLUGIN,
            lacks_objects=False,
        )
        for name in ignored
    ]
