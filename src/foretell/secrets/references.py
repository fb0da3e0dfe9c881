"""Recognize values that aren't secret even under a key such as `password`.

These are references to a secret (`password: ${DB_PASSWORD}`), settings (`id-token: write`), and
values that are already masked. Each pattern must match the whole value. Keep them narrow: a
password that matches one can leak.
"""

import re
from typing import Final

_PATH_WORD: Final = r"[a-z]+(?:[-_.][a-z]+)*\d?"
# `| base64encode` or `| jsonPath {.user}{':'}{.key}`, but no jsonPath that contains literal words.
_VAULT_MODIFIERS: Final = r"""(?>\ *+\|\ *+(?:
    base64encode | base64decode | jsonParse | yamlParse | sha256sum | indent\ \d{1,3}+
    | jsonPath\ (?>\{\.[\w.*\\\[\]-]*+\} | \{'[^\w'<>|]{1,3}+'\})++
))*+\ *+"""
# argocd-vault-plugin's `<path:kv/data/db#password#2>`, but not `<path:kv/data/db>`.
_VAULT_PATH: Final = re.compile(
    rf"(?x:<path:[\w./:@+=-]++(?>\#[\w./$-]++){{1,2}}+{_VAULT_MODIFIERS}>)"
)
# Its `<db-password>`, but not `<open sesame>`.
_VAULT_KEY: Final = re.compile(rf"(?x:<[\w.-]++{_VAULT_MODIFIERS}>)")
_REFERENCE_FORMATS: Final = {
    # `Enabled`, but not `enabled1`.
    "switch": r"(?i:true|false|null|none|yes|no|on|off|enabled|disabled|required|optional)",
    # `write` or `300`, but not the PIN `1234`.
    "setting": r"read|write|seconds|minutes|hours|days|\d{1,3}",
    # `arn:aws:ssm:eu-west-1:1:parameter/db`, but not `arn:aws`.
    "ARN": r"arn:[\w-]+:[^\s\"']+",
    # `projects/p/secrets/db`, but not `projects/p/db`.
    "Google secret": r"projects/(?>[^\s\"']+?/(?:secrets|cryptoKeys)/)[^\s\"']+",
    # `@Microsoft.KeyVault(SecretName=db)` or `secretref:db`, but not `secret:db`.
    "Azure": r"/subscriptions/[^\s\"']+|@Microsoft\.KeyVault\([^\s()\"']+\)|secretref:[\w-]+",
    # `https://kv1.vault.azure.net/secrets/db`, but not a URL on another host.
    "Key Vault URL": r"https://[\w-]+\.vault\.azure\.net/[^\s\"']+",
    # `op://ops/db` or `ref+vault://db#/key`, but not `op://me:pw@db`.
    "1Password or vals": r"(?:op|ref\+\w+)://[\w./#+-]+",
    "argocd-vault-plugin": _VAULT_PATH.pattern,
    # `/prod/db/password` or `secret/data/web`, but not `/hunter2` or `scott/tiger`.
    "parameter store or Vault": rf"(?:secrets?|kv)?/{_PATH_WORD}(?:/{_PATH_WORD})+",
    # `/etc/token`, but not `/aB3/xY`.
    "file": r"/(?:var|run|etc|opt|usr|mnt|home|tmp)/[\w./-]+",
    # `$$.Task.Token` (AWS Step Functions) or `$oidc.clientSecret` (Argo CD), but not `$ecret`.
    "dotted variable": r"\$(?:\$|[a-z]+)?(?:\.[A-Za-z_]\w*)+",
    # `$slack-token`, but not `$blue-horse`.
    "Argo CD notifications": r"\$[a-z]+(?:-[a-z]+)*-(?:token|password|secret|key|username)",
    # `${PASSWORD}` or `${env:PASSWORD}`, but not `${PASSWORD:changeme}`, whose default is secret.
    "braced variable": r"\$\{(?:(?:env|file|ssm):)?[^{}:]*:?\}",
    # `$(cat file)`, `$TOKEN` or `$1`, but not `$ecret`.
    "shell expansion": r"\$\([^)]*\)|\$(?:[A-Z_]+|\d)",
    # `<(head -c 16 /dev/random)`, but not `<(echo hunter2)`.
    "process substitution": r"<\((?:cat|head|openssl rand) [^<)]*\)",
    # `${{ secrets.NPM }}` or `{{ .Values.password }}`, but not `{x}`.
    "template": r"\$\{\{[^{}]*\}\}|\{\{.*\}\}",
    # `***` or `(sensitive value)`, but not `***abc`.
    "mask": r"\*+|\(sensitive value[^()]*\)",
}
_REFERENCE: Final = re.compile("|".join(_REFERENCE_FORMATS.values()))
_EXPLICIT_PREFIXES: Final = ("$", "{{", "<", "@", "arn:", "https:", "op:", "ref+", "secretref:")
# Bank-Vaults' `vault:secret/data/db#password`, but not `vault:hunter2`.
_BANK_VAULTS: Final = re.compile(r"(?:>>)?vault:[\w.-]++/[\w./-]++(?>#[\w.-]++){0,2}+")


def is_ref_or_setting(text: str) -> bool:
    """Return whether the text is empty, a reference (`${TOKEN}`), a setting (`true`) or a mask."""
    return not text or _REFERENCE.fullmatch(text) is not None


def is_explicit_reference(text: str) -> bool:
    """Return whether the text has a reference's own syntax. A bare path or a setting doesn't.

    >>> is_explicit_reference("vault:kv/db#key"), is_explicit_reference("kv/db/key")
    (True, False)
    """
    if _BANK_VAULTS.fullmatch(text):
        return True
    return text.startswith(_EXPLICIT_PREFIXES) and is_ref_or_setting(text)


def is_vault_reference(text: str, *, has_default_path: bool = False) -> bool:
    """Return whether the text is one placeholder of argocd-vault-plugin, and nothing else.

    Args:
        has_default_path: The object names a path in an annotation. Only then is `<key>` replaced.
    """
    text = text.removesuffix("\n")  # as at the end of a file
    return bool(_VAULT_PATH.fullmatch(text) or (has_default_path and _VAULT_KEY.fullmatch(text)))


def list_vault_references(text: str) -> list[str]:
    """Return the placeholders of argocd-vault-plugin that have a path, anywhere in a text."""
    return _VAULT_PATH.findall(text)
