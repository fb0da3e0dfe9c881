"""The ports that tests give to the servers that they start."""

import socket

from tests.support.processes import find_free_ports, reserve_port


def test_a_port_is_handed_out_once_and_a_server_can_bind_it() -> None:
    (port,) = find_free_ports(1)

    assert not reserve_port(port)
    socket.create_server(("127.0.0.1", port)).close()


def test_a_port_in_use_is_not_handed_out() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert not reserve_port(server.getsockname()[1])
