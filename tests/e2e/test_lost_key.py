"""Recover an embedded database whose secret key is lost."""

from tests.support.server.installation import (
    PLAN,
    Installation,
    follow_plan,
    make_inventory,
    put_inventory,
    request_plan,
)


def test_a_new_key_needs_a_confirmation_and_keeps_the_plans(installation: Installation) -> None:
    server = installation.serve()
    put_inventory(server, make_inventory())
    plan_id = request_plan(server)["id"]
    (installation.data_directory / "secret.key").unlink()

    unconfirmed = installation.run("migrate", "--new-secret-key")
    assert unconfirmed.returncode == 1
    assert "Stop all servers" in unconfirmed.stdout
    assert follow_plan(server, plan_id)["status"] == "completed"

    server.terminate()
    assert installation.run("migrate", "--new-secret-key", stdin="y\n").returncode == 0
    server = installation.serve()
    with server.client() as client:
        assert client.get(f"{PLAN}/{plan_id}").status_code == 200
    assert follow_plan(server, request_plan(server)["id"])["status"] == "completed"
