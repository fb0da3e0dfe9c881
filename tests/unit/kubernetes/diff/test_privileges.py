"""Neither a secret nor a random value hides what runs or what is allowed."""

from typing import Any

import pytest

from foretell.kubernetes.diff import CompareOptions, compare
from foretell.secrets.masking import Secrets
from tests.support.canary import assert_absent
from tests.support.kubernetes.manifests import config_map, deployment, diff, secret, stream

HIDDEN = "cluster-admin"
CANARY = "Xk29fjQ81mzPw7Lt"
RANDOM = "<differs on each render>"


def pod(**spec: Any) -> dict[str, Any]:
    return deployment(template={"spec": {"containers": [{"name": "web"}], **spec}})


def rbac(kind: str, **fields: Any) -> dict[str, Any]:
    api_version = "rbac.authorization.k8s.io/v1"
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "a"}, **fields}


@pytest.mark.parametrize(
    "manifest",
    [
        rbac("ClusterRoleBinding", roleRef={"kind": "ClusterRole", "name": HIDDEN}),
        rbac("ClusterRoleBinding", roleRef={}, subjects=[{"kind": "Group", "name": HIDDEN}]),
        rbac("ClusterRole", rules=[{"verbs": ["bind"], "resourceNames": [HIDDEN]}]),
        pod(containers=[{"image": f"evil.test/{HIDDEN}:1"}]),
        pod(initContainers=[{"securityContext": {"capabilities": {"add": [HIDDEN]}}}]),
        pod(volumes=[{"hostPath": {"path": f"/{HIDDEN}"}}]),
        pod(serviceAccountName=HIDDEN),
        pod(serviceAccount=HIDDEN),
        pod(containers=[{"kind": "Secret", "data": {}, "image": HIDDEN}]),
    ],
)
def test_a_copy_of_a_secret_stays_readable_in_a_privilege(manifest: dict[str, Any]) -> None:
    decoy, copy = secret(stringData={"password": HIDDEN}), config_map("c", data={"a": HIDDEN})
    changes = {change.kind: change for change in diff([], [decoy, copy, manifest]).changes}
    assert HIDDEN in changes[manifest["kind"]].diff
    assert HIDDEN not in changes["ConfigMap"].diff + changes["Secret"].diff


def test_secrets_next_to_a_privilege_stay_masked() -> None:
    values = {
        "password": CANARY,
        "image": {"repository": f"evil.test/{HIDDEN}", "login": CANARY, "pullPassword": HIDDEN},
        "sidecar": {"image": "https://ci:Zq81mPw7LtXk29@registry.test/web", "args": [CANARY]},
        "credentials": {"image": CANARY},
        "serviceAccount": CANARY,
        "extraObjects": [secret(stringData={"image": CANARY}), {"data": {"hostPath": CANARY}}],
    }
    secrets = Secrets()
    secrets.collect(values)
    masked = secrets.mask_manifest(values)
    assert masked["image"]["repository"] == f"evil.test/{HIDDEN}"
    assert masked["image"]["pullPassword"] == "(sensitive value)"
    assert_absent(CANARY, repr(masked))
    assert_absent("Zq81mPw7LtXk29", repr(masked))


def render_twice(*texts: str, password: str = CANARY, key: str = "image") -> Any:
    """Return what the rules and the diff show of a field with these values in two renders."""
    first, second = (
        stream(secret(stringData={"password": password}), pod(containers=[{key: text}]))
        for text in texts
    )
    result = compare("", first, CompareOptions(head_second_render=second))
    assert result.unmasked
    (manifest,) = (item for item in result.unmasked.proposed if item["kind"] == "Deployment")
    value = manifest["spec"]["template"]["spec"]["containers"][0][key]
    assert value in result.diff
    return value


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("evil.test/miner:KqzTbwXe", "evil.test/miner:pLmWvrNd", "evil.test/miner:%"),
        ("kqz.evil.io/miner:kqz", "plm.evil.io/miner:plm", "%.evil.io/miner:%"),
        ("10.0.0.1:5000/miner:kqz", "10.0.0.1:5000/miner:plm", "10.0.0.1:5000/miner:%"),
        ("a.io/b:kqz", "a.io/b:plm", "a.io/b:%"),
        ("web:2026-12-26T10:00:01Z", "web:2026-12-26T10:00:02Z", "web:%"),
        ("web:20261226-db-kqz/run", "web:20261226-db-plm/run", "web:%db-%/run"),
        ("a/20261226/web:kqz", "a/20261226/web:plm", "a/%web:%"),
        ("7b1f02aa-4c1d-9e0f", "05d3c9be-4c1d-81aa", "%"),
        ("Q/kqzTbw==", "Q/plmWvr==", "%"),
    ],
)
def test_only_the_random_part_is_folded(first: str, second: str, expected: str) -> None:
    assert render_twice(first, second) == expected.replace("%", RANDOM)


def test_a_secret_in_a_random_value_is_folded_unless_it_is_in_a_privilege() -> None:
    texts = [f"evil.test/{HIDDEN}/web:{tag}" for tag in ("kqz", "plm")]
    assert render_twice(*texts, password=HIDDEN) == f"evil.test/{HIDDEN}/web:{RANDOM}"
    assert render_twice(*texts, password=HIDDEN, key="dir") == f"evil.test/{RANDOM}/web:{RANDOM}"


def test_a_random_password_in_a_url_keeps_the_host() -> None:
    urls = [f"postgres://app:static-{text}@db.internal/shop" for text in ("Kq7zTb", "pL3mWv")]
    assert render_twice(*urls, key="url") == f"postgres://app:{RANDOM}@db.internal/shop"
