"""Recover an embedded database whose secret key is lost."""

from tests.e2e.program import PLAN, Home, follow_plan, make_inventory, put_inventory, request_plan


def test_a_new_key_deletes_the_plans_only_after_a_confirmation(own_home: Home) -> None:
    server = own_home.serve()
    put_inventory(server, make_inventory())
    plan_id = request_plan(server)["id"]
    (own_home.data_folder / "secret.key").unlink()

    unconfirmed = own_home.run("migrate", "--new-secret-key")
    assert unconfirmed.returncode == 1
    assert "deletes all plans" in unconfirmed.stdout
    assert follow_plan(server, plan_id)["status"] == "completed"

    server.terminate()
    assert own_home.run("migrate", "--new-secret-key", stdin="y\n").returncode == 0
    server = own_home.serve()
    with server.client() as client:
        assert client.get(f"{PLAN}/{plan_id}").status_code == 404
    assert follow_plan(server, request_plan(server)["id"])["status"] == "completed"
