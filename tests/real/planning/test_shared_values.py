"""The fallback render of one Application doesn't replace another that reads the same file."""

from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import manifest


def make_application(name: str, branch: str) -> str:
    chart = {"repoURL": "https://charts.invalid", "chart": "db", "targetRevision": "1.0.0"}
    sources = [
        {**chart, "helm": {"valueFiles": ["$git/db.yaml"]}},
        {"repoURL": URL, "ref": "git", "targetRevision": branch},
    ]
    return manifest("Application", name, sources=sources, destination={"namespace": name})


async def test_applications_on_both_branches_are_named(shop: Shop) -> None:
    applications = make_application("db-early", "main") + make_application("db-late", "stable")
    files = {"clusters/prod/db.yaml": applications, "db.yaml": "size: 1"}

    result = await shop.plan(files, {"db.yaml": "size: 2"}, "--no-validate")

    assert "db-early" in result.comment
    assert "db-late" in result.comment
