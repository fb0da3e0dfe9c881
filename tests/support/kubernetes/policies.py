"""Small Kyverno and Gatekeeper policies, and the Deployment that they're about."""

from typing import Any

from foretell.kubernetes.objects.identity import KubeObject
from tests.support.kubernetes.findings import make, workload

IN_SHOP = {"namespace": "shop"}
NO_BAD_TAG = {"message": "Bad tag.", "pattern": {"spec": {"containers": [{"image": "!*:1.0.1"}]}}}


def web(tag: str = "1.0.0", namespace: str = "shop", **fields: Any) -> KubeObject:
    container = {"image": f"web:{tag}", **fields.pop("container", {})}
    return workload("web", container=container, metadata={"namespace": namespace}, **fields)


def select(*kinds: str, **resources: Any) -> KubeObject:
    return {"any": [{"resources": {"kinds": list(kinds or ["Pod"]), **resources}}]}


def rule(name: str = "tag", **fields: Any) -> KubeObject:
    """Return a rule for pods. By default, it forbids the tag 1.0.1."""
    if fields.keys().isdisjoint(("mutate", "verifyImages")):
        fields.setdefault("validate", NO_BAD_TAG)
    return {"name": name, "match": select(), **fields}


def policy(*rules: KubeObject, name: str = "tags", metadata: Any = None, **spec: Any) -> KubeObject:
    defaults = {"validationFailureAction": "Enforce", "background": False}
    spec = defaults | spec | {"rules": list(rules or [rule()])}
    return make("kyverno.io/v1/ClusterPolicy", name, metadata, spec=spec)


def constrain(resource: str = "pods", operations: Any = ("CREATE", "UPDATE")) -> KubeObject:
    entry = {"apiVersions": ["v1"], "operations": operations, "resources": [resource]}
    return {"resourceRules": [entry | {"apiGroups": ["" if resource == "pods" else "*"]}]}


def cel_policy(
    expression: str = "object.spec.containers.all(c, !c.image.endsWith(':1.0.1'))", **spec: Any
) -> KubeObject:
    validations = [{"expression": expression, "message": "Bad tag."}]
    spec = {"matchConstraints": constrain(), "validations": validations} | spec
    return make("policies.kyverno.io/v1/ValidatingPolicy", "tags", spec=spec)


def exception(match: KubeObject | None = None) -> KubeObject:
    rules = [{"policyName": "tags", "ruleNames": ["tag", "autogen-tag"]}]
    spec = {"exceptions": rules, "match": match or select("Pod", "Deployment", names=["web*"])}
    return make("kyverno.io/v2/PolicyException", "legacy", {"namespace": "kyverno"}, spec=spec)


def constraint(kind: str = "Pod", action: str = "deny", **match: Any) -> KubeObject:
    match["kinds"] = [{"apiGroups": [""], "kinds": [kind]}]
    spec = {"enforcementAction": action, "match": match}
    return make("constraints.gatekeeper.sh/v1beta1/K8sDisallowedTags", "tags", spec=spec)


def settings(**data: str) -> KubeObject:
    return make("v1/ConfigMap", "kyverno", {"namespace": "kyverno"}, data=data)


def shop_namespace(**labels: str) -> KubeObject:
    return make("v1/Namespace", "shop", {"labels": labels})
