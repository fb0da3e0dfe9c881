"""Which sources have Kyverno's settings, and which requests and exceptions these leave out."""

import json
from pathlib import Path

import pytest

from foretell.kubernetes.file_search import SearchableCheckout
from foretell.kubernetes.findings.cluster import ClusterInput, KyvernoChart, UnrenderedPolicies
from foretell.kubernetes.findings.policies.evaluation import PolicyEvaluation
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.inputs import Inputs, TokenIndex
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.source_agents.walk.policies import may_set_up_kyverno
from tests.support.kubernetes.findings import compare_application, make
from tests.support.kubernetes.policies import exception, policy, rule, select, settings, web


def evaluate_creation(
    cluster: list[KubeObject], new: KubeObject, chart: KyvernoChart | None = None
) -> PolicyEvaluation:
    application = compare_application(cluster, [*cluster, new])
    unrendered = UnrenderedPolicies(chart=chart)
    return PolicyEvaluation(Transition(ClusterInput([application], unrendered_policies=unrendered)))


@pytest.mark.parametrize(
    ("metadata", "is_config"),
    [
        ({"name": "prod-kyverno"}, True),
        ({"name": "a", "labels": {"helm.sh/chart": "kyverno-3.7.1"}}, True),
        ({"name": "kyverno-notes"}, False),
    ],
    ids=["release's name", "chart's label", "unrelated"],
)
def test_its_config_map_is_found(tmp_path: Path, metadata: KubeObject, is_config: bool) -> None:
    config_map = settings(resourceFilters="[*,*,*]") | {"metadata": metadata}
    (tmp_path / "all.yaml").write_text(json.dumps(config_map))
    source = TokenIndex(Inputs(frozenset({"all.yaml"})), SearchableCheckout(tmp_path))

    batches = evaluate_creation([policy(), config_map], web()).write_batches()

    assert bool(batches) is not is_config
    assert may_set_up_kyverno(source) or not is_config


@pytest.mark.parametrize(("name", "batch_count"), [("kyverno:reports", 0), ("reports", 1)])
def test_it_ignores_its_own_roles(name: str, batch_count: int) -> None:
    role = make("rbac.authorization.k8s.io/v1/ClusterRole", name)
    evaluation = evaluate_creation([policy(rule(match=select("ClusterRole")))], role)

    assert len(evaluation.write_batches()) == batch_count


@pytest.mark.parametrize(("namespace", "count"), [("kyverno", 1), ("other", 0)])
def test_the_values_of_its_chart_limit_exceptions_to_a_namespace(
    namespace: str, count: int
) -> None:
    chart = KyvernoChart("kyverno", {}, {"enabled": True, "namespace": namespace})

    assert len(evaluate_creation([policy(), exception()], web(), chart).head.exceptions) == count
