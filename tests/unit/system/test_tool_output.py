import pytest

from foretell.secrets.masking import mask_credentials
from foretell.system.output import tail

CANARY = "ghp_canaryCANARY0123456789canaryCANARY01"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("https://u:ghp_x@host/r.git", "https://***@host/r.git"),
        ("fatal: 'ssh://me@host:22/r' not found", "fatal: 'ssh://me@host:22/r' not found"),
        ("postgres://u:p@ss@db:5432/x", "postgres://u:***@db:5432/x"),
        ("https://u:pa/ss@host/r.git: bad port", "https://***@host/r.git: bad port"),
        ("Authorization: Basic dTpw\nnext", "Authorization: ***\nnext"),
        ("{'authorization': 'Bearer abcdefgh', 'x': 1}", "{'authorization': '***', 'x': 1}"),
        ("sent Bearer abcdefgh1.ijk", "sent Bearer ***"),
        (
            "GET https://h/a?x=1&X-Amz-Signature=abc&y=2",
            "GET https://h/a?x=1&X-Amz-Signature=***&y=2",
        ),
        (
            "GET https://archivist.terraform.io/v1/object/dmF1bHQ6djE6 failed",
            "GET https://archivist.terraform.io/v1/object/*** failed",
        ),
        (
            "https://tfe.test/_archivist/v1/object/dmF1/x",
            "https://tfe.test/_archivist/v1/object/***",
        ),
        ("abcdefgh12345.atlasv1." + "q" * 60, "***"),
    ],
)
def test_text_in_the_format_of_a_credential_is_masked(text: str, expected: str) -> None:
    assert mask_credentials(text) == expected
    assert mask_credentials(mask_credentials(text)) == expected


@pytest.mark.parametrize(
    "text",
    [
        "https://host:8443/a@b/c",
        "git@github.com:owner/repo.git",
        "https://charts.example.com/index.yaml?page=2",
        "basic values are missing",
        "a@b.c wrote https://host/path",
    ],
)
def test_other_text_stays_readable(text: str) -> None:
    assert mask_credentials(text) == text


def test_the_tail_never_starts_inside_a_token() -> None:
    output = f"lots\n{'x' * 100}\nremote said {CANARY}".encode()
    for limit in range(1, 80):
        assert "canary" not in tail(output, limit).lower()


def test_the_tail_starts_with_a_complete_line_and_a_note() -> None:
    assert tail(b"one\ntwo\nthree\n", 9) == "… three"
    assert tail(b"  all of it \n") == "all of it"
    assert "\ufffd" in tail(b"\xff\xfe")


@pytest.mark.parametrize("header", ["", "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\n"])
def test_a_private_key_is_masked_completely(header: str) -> None:
    key = f"-----BEGIN RSA PRIVATE KEY-----\n{header}s3cr-3t\nmore-s3cret\n"
    text = mask_credentials(f"before {key}-----END RSA PRIVATE KEY----- after")
    assert "3t" not in text
    assert "s3cret" not in text
    assert text.startswith("before ")
    assert text.endswith(" after")
