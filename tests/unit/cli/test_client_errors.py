"""How the command line reports a server's errors."""

from foretell.cli.shared.client import make_error
from foretell.errors import Forbidden
from foretell.system.net.http import Response


def test_an_error_of_another_server_is_recognized() -> None:
    error = make_error(Response(401, {}, b'{"message": "Bad credentials"}'))
    assert isinstance(error, Forbidden)
    assert "may not be Foretell" in error.message


def test_an_error_of_the_server_keeps_its_message() -> None:
    assert make_error(Response(401, {}, b'{"detail": "show a token"}')).message == "show a token"
