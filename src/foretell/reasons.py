"""The reason codes of diagnostics, which describe something that a plan couldn't determine.

`model/diagnostic.py` defines which reasons make a result Unknown. They aren't defined there because
`errors.py` needs them, and can't import the model.

`make reference` generates docs/reference/unknown.md from the members' docstrings, so each has three
paragraphs: the meaning, an example message, and the fix. The values appear in JSON and in the
database, so don't change them.
"""

from enum import StrEnum


class Reason(StrEnum):
    """Why a plan can't show everything, or what it has assumed."""

    # Foretell can't see a part of the deployment.

    NOT_FETCHED = "not-fetched"
    """A chart, a repository or a file can't be downloaded.

    `cannot fetch a chart from charts.example.com: host not found`

    Check the URL and [the credentials](../guides/registries.md), and plan again."""
    NOT_ALLOWED = "not-allowed"
    """The files are in a place that this plan isn't allowed to download from.

    `its files are in https://example.com/platform.git`

    [Add the URL to `allowedSources`](../guides/kustomize.md#allow-remote-charts-bases-and-files),
    or to `repoAliases` if it's this repository."""
    OTHER_REVISION = "other-revision"
    """A Flux or Argo CD object deploys another branch or a tag of this repository.

    `it tracks release-2`

    If you merge into that branch, set `branch` to its name."""
    MISSING_SOURCE = "missing-source"
    """The files come from a source that isn't in git, such as a bucket, a submodule, or a
    GitRepository that no planned file defines.

    `it needs GitRepository/flux-system/platform, and none of the planned files defines it`

    Commit that source below the target's `path`, or refer to the files by their URL."""
    OWN_ARTIFACT = "own-artifact"
    """A Flux Kustomization reads a path from an OCI artifact. This repository has the same path,
    and the change touches what it reads, so CI may put the change into the next artifact.

    `it reads ./overlays/prod from an OCI artifact`

    To see the change, [say where that path is
    deployed](../guides/discovery.md#say-what-a-path-is)."""
    UNSUPPORTED = "unsupported"
    """A manifest uses a field, an option or a tool that Foretell doesn't implement.

    `spec.upgrade.preserveValues isn't supported`

    Review the effect of the change yourself."""
    UNKNOWN_FIELD = "unknown-field"
    """An Application has a field that Foretell doesn't know. A newer Argo CD may use it.

    `spec.source.helm.valuesFile isn't a field of Argo CD 3.5`

    Check the field's spelling."""
    MALFORMED_YAML = "malformed-yaml"
    """kubectl, Helm, kustomize or helmfile may read other values from a text than Foretell does.

    `values.yaml, line 4: deployers differ in how they read a tag`

    Rewrite that line as [plain YAML](#plain-yaml)."""
    ENCRYPTED = "encrypted"
    """A file is encrypted, and a plan never decrypts anything.

    `secrets.yaml is encrypted with git-crypt`

    Decrypt the file on your machine, and review its change there."""
    PLUGIN = "plugin"
    """The objects come from a plug-in, a hook or another tool, which a plan never runs.

    `only Argo CD can run its plug-in vault`

    Say [which tool gives the same objects](../guides/argo-cd.md#plug-ins), or review the change
    where the tool can run."""
    UNKNOWN_CLUSTERS = "unknown-clusters"
    """An ApplicationSet makes an Application for each cluster, and the clusters aren't in git.

    `only Argo CD knows which clusters it has`

    [List the clusters](../guides/argo-cd.md#the-clusters-of-an-applicationset)."""
    CLUSTER_DATA = "cluster-data"
    """The render needs data that only the cluster or the deployer has, such as a variable, or the
    answer of another service.

    `only Argo CD can evaluate spec.generators[0].pullRequest`

    Define the value in git, or [let Argo CD render](../guides/argo-cd-server.md)."""
    MISSING_SETTING = "missing-setting"
    """The plan needs a setting, a library or a tool that Foretell wasn't given.

    `it uses $KUBE_VERSION`

    Add what the note names to the [target's
    config](../guides/discovery.md#change-a-deployments-config)."""
    HIDDEN_VALUE = "hidden-value"
    """An object or a chart uses a secret value that may change. Foretell never renders with the
    real value.

    `it uses a value from Secret/flux-system/settings that may change with this commit`

    Move the values that aren't secret into a ConfigMap in git."""
    UNSEEN_CHANGE = "unseen-change"
    """The input changes and no object does, but the deployment knows more than the plan. For
    example, a chart may use a value only if the cluster has a certain API.

    `the values of the chart web change, and no object does`

    Read the templates that use the changed input."""
    NEW_USE = "new-use"
    """The change starts to use a secret, a variable, `lookup` or `.Capabilities`. That matters only
    under a mandatory rule, which can't see what they lead to.

    `its chart has a new use of lookup or .Capabilities`

    Make that change in a pull request of its own, for someone who may override the rule."""
    RANDOM = "random"
    """A template uses chance or the time, so that two renders of the same input differ.

    `its template uses the time or a random value`

    Pass a fixed value."""
    NOT_COMPARABLE = "not-comparable"
    """The two versions of one object can't be compared, for example because a changed field also
    has a random part, or because Argo CD hides the values of a Secret.

    `it is unknown whether Secret/db changes: it has a random part in data.url`

    Compare that object yourself."""
    SEVERAL_DEFINITIONS = "several-definitions"
    """Several files or applications define the same object, and the diff can show only one.

    `several applications change it, and only one of these changes is shown`

    Remove or rename one definition."""
    ONE_SIDE = "one-side"
    """Only the base or only the change could be rendered, so there is nothing to compare with.

    `may be deleted, but one side isn't fully rendered`

    Fix the cause, which another note names."""
    TIMING = "timing"
    """The result depends on the order in which the cluster gets two changes.

    `its old spec can still deploy apps/web/job.yaml`

    Change the Flux or Argo CD object in one pull request, and its files in the next."""
    RESUMED = "resumed"
    """A suspended Flux or Argo CD object is resumed, and applies all that was merged meanwhile.

    `Kustomization/flux-system/apps is resumed`

    Plan those commits with `--base`."""
    OUTDATED_DEPENDENCY = "outdated-dependency"
    """A copy in a chart's `charts/` directory is out of date, and the deployment would replace it.

    `a chart has an outdated dependency`

    Run `helm dependency update`, and commit `charts/`."""
    OTHER_STACK = "other-stack"
    """A Terraform stack reads or shares the state of another stack, and the plan can't know what
    that state will be.

    `this plan lacks the new outputs of network`

    Apply the other stack first, and plan again."""

    INCOMPLETE_PLAN = "incomplete-plan"
    """Terraform's plan leaves something out, or has something that Foretell doesn't recognize.

    `the plan has unknown actions, or does not prove that nothing changes`

    Read Terraform's own plan."""

    LIMIT = "limit"
    """A source is too large or too complex for a plan.

    `it has more than 50 remote bases and files`

    Split the source."""
    OLD_ERROR = "old-error"
    """A source can't be rendered, and the change doesn't seem to be the cause. Either the base has
    the error too, or only a plan has it.

    `it fails with or without this change: apps/web doesn't exist`

    Fix the error that the note quotes."""
    NEW_ERROR = "new-error"
    """The source can be rendered without the change, but not with it. That fails the check, unless
    the source was rendered on an assumption, and a value, a variable or a git-ignored file could
    repair it.

    `cannot render Kustomization/flux-system/apps: apps/wbe doesn't exist`

    Fix the error that the note quotes."""

    # Foretell shows the change, but on an assumption.

    PLACEHOLDER = "placeholder"
    """An input isn't in git, so both sides were rendered with a placeholder for it.

    `overlays/prod/.env isn't in git, so the plan uses an empty file`

    Check that your deployment provides that input."""
    ASSUMED_SOURCE = "assumed-source"
    """A Flux or Argo CD object was followed as if it deployed this branch of this repository.

    `it is deployed when this reaches release-2`

    If you merge into that branch, set `discovery.branch`. If the source is this repository, add it
    to `discovery.repoAliases`."""
    RENDERED_STANDALONE = "rendered-standalone"
    """A directory or a chart was rendered by itself, because Foretell found nothing that deploys
    it, or couldn't follow what does. That includes a base whose overlays all hide the change.

    `apps/web/prod was rendered on its own, because nothing is known to deploy it`

    [Say whether and where you deploy it](../guides/discovery.md#say-what-a-path-is)."""
    REPAIRED = "repaired"
    """The base can't be rendered, and the change repairs that. Objects that the base lacks show as
    added, although the cluster may have them.

    `it renders again`

    Check that the cluster has no old objects that this version would delete."""

    # Foretell shows the change, and has something to add.

    DEFAULT_VALUES = "default-values"
    """Foretell found no values for a chart, or none for production. Your deployment may turn on
    more of its templates.

    `the plan knows only the default values of charts/web`

    [Say with which values you deploy it](../guides/discovery.md#say-what-a-path-is)."""
    ASKS_CLUSTER = "asks-cluster"
    """A chart asks the cluster what to render. A plan knows only the APIs of Kubernetes and of the
    CRDs in git, and `lookup` returns nothing.

    `the chart web calls lookup, which returns nothing in a plan`

    List your cluster's other APIs in `apiVersions`."""
    NOT_EVALUATED = "not-evaluated"
    """A helmfile uses something that a plan has to replace, such as an environment variable.

    `a plan doesn't evaluate requiredEnv`

    Run [`helmfile diff`](../guides/helmfile.md#what-a-plan-never-runs) where you trust the
    change."""
    NOT_CHECKED = "not-checked"
    """The cluster or Helm checks something that the plan doesn't, such as a Kyverno policy or a
    schema that refers to a URL.

    `the cluster's Kyverno or Gatekeeper policies weren't evaluated`

    Pass the output of [`foretell render`](../guides/render.md) to that tool."""
    SKIPPED_RELATED_SOURCES = "skipped-related-sources"
    """More than ten other releases with a remote chart may relate to the change, usually because
    they share its namespace. The diff is complete, but the checks don't look for missing objects.

    `too many other charts may relate to this change, so the checks saw only some of them`

    Plan with `--all`."""
    BEHIND = "behind"
    """A server has planned a pull request without the newest commits of its target branch. That
    happens with Argo CD, after a conflict, and for a request to the API. What those commits changed
    can show as undone, although the merge would keep it.

    `the branch is behind main`

    Merge the target branch into the pull request, or rebase it."""
    NOT_DEPLOYED = "not-deployed"
    """A target doesn't run the newest commit of the target branch. A server compares with what is
    deployed, so the diff also has what other pull requests have changed since. If the pull request
    provably doesn't change the target, its diff is "merged, not yet deployed", and doesn't block.

    `the deployed version 1.8.2 isn't the newest commit of main`

    If the target does run a newer version, [record
    that](../guides/server.md#4-record-what-is-deployed)."""
    NOTE = "note"
    """The render differs from the deployment in a way that usually doesn't matter.

    `a chart gets a placeholder for a value from Secret/web/settings`

    Keep it in mind if the diff surprises you."""
