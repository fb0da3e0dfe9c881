"""Show how the inputs of a source change, if the source itself can't be rendered."""

import posixpath
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from foretell.errors import (
    AgentError,
    AgentRejected,
    AgentUnavailable,
    InvalidRequest,
    MachineFailure,
    VersionNotFound,
)
from foretell.kubernetes.diff import collect_secrets
from foretell.model.result import UNRENDERED, KindResult
from foretell.secrets.change_notes import annotate_changes
from foretell.secrets.inputs import find_input_secrets
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.secrets.sensitivity import SensitiveFlags
from foretell.system.tree import safe_join
from foretell.text.diff.fields import FieldChange, LocatedValue, find_field_changes
from foretell.text.diff.unified import TextDiff, diff_texts
from foretell.text.yaml import dump, load_documents
from foretell.text.yaml.writing import Writer

_MAX_FILES = 50
_MAX_FILE_BYTES = 256 * 1024
_SYNTAX_ERROR = re.compile(r"line (\d++): invalid YAML")
_SECRET_KIND = re.compile(r"""(?i)\bkind["']?\s*[:=]\s*["']?Secret\b|\bsecret\.new\b""")
_KEY_FILE = re.compile(
    r"""(?:^|[./_-])
    (?: env | envrc | key | pem | htpasswd | netrc | npmrc | pgpass | dockerconfigjson | kubeconfig
      | id_(?:rsa|ecdsa|ed25519) ) (?:$|\.(?!ya?ml))""",
    re.VERBOSE,
)
_SECRETS_PATH = re.compile(r"(?:^|(?<!external)(?<!sealed)[./_-])(?:secrets?|credentials)[./]")
"""In a file such as `secrets.yaml` or `secrets/db`, a value with any name may be secret."""
_GENERATED_SECRETS: SensitiveFlags = {"secretGenerator": {"*": {"literals": {"*": True}}}}
_POSITION = re.compile(
    r"(?<=line )\d+|(?<=column )\d+|(?<=document )\d+|(?<=/tmp)\w{8}\b| at [0-9a-f]{12,}\b"
    r"|(?:(?<=\.yaml)|(?<=\.yml)|(?<=\.tpl)|(?<=\.txt)|(?<=sonnet)):\d[\d:-]*"
)


def strip_positions(message: str) -> str:
    """Remove line numbers, commits and temporary names, which may differ between equal errors."""
    return _POSITION.sub("", message)


def describe_fetch_error(error: AgentError, name: str) -> str:
    """Return why the source `name` is missing.

    A missing version and a failure of the machine are reraised: they're errors, not unknown.
    """
    if isinstance(error, VersionNotFound | MachineFailure):
        raise error
    message = error.message.partition("\n")[0]
    if isinstance(error, AgentUnavailable):
        # Keep only the cause, so that reports merge the failures of one host.
        return f"cannot fetch {name}: {message.rpartition(': ')[2]}"
    return message


@dataclass(frozen=True, slots=True)
class ChangedInputs:
    """The changed inputs of the sources that couldn't be rendered. Pairs are (current, proposed).

    `files` are paths in the checkouts `roots`. `settings` has the other inputs, by title.
    `secrets` are known to be secret, and `values` and the manifests `related` have more. If a
    source `generates_secrets` with Kustomize, any file but a manifest may hold a Secret's value.
    """

    roots: Sequence[Path]
    files: Collection[str]
    settings: Mapping[str, Sequence[Mapping[str, Any]]] = field(repr=False)
    names: SecretNames
    secrets: Collection[str] = field(repr=False)
    values: Any = field(default=None, repr=False)
    related: str = field(default="", repr=False)
    generates_secrets: bool = False


@dataclass(frozen=True, slots=True)
class _File:
    """One side of an input. `content` is a list of YAML documents, or else its text."""

    content: list[Any] | str = field(repr=False)
    is_shown: bool = True
    invalid_line: str = ""
    """The line of the syntax error in a YAML file that isn't a template."""

    @property
    def flags(self) -> SensitiveFlags:
        return {"*": _GENERATED_SECRETS} if isinstance(self.content, list) else None


def list_input_secrets(inputs: ChangedInputs) -> frozenset[str]:
    """Return the values in the inputs that a successful render might have shown to be secret."""
    sides = _read_inputs(inputs)
    known = _collect_secrets(inputs, sides).list_values()
    pairs = [(before.content, after.content) for before, after in sides.values()]
    related = inputs.values, _parse_maps("related.yaml", inputs.related)[0]
    return frozenset(find_input_secrets(pairs, list(related), known))


def diff_inputs(inputs: ChangedInputs) -> KindResult:
    """Return an unknown result with the masked diff of the inputs.

    It has no lines of context, because an unchanged value may be secret too.
    """
    paths, sides = sorted(inputs.files), _read_inputs(inputs)
    secrets = _collect_secrets(inputs, sides)
    secrets.collect(list(list_input_secrets(inputs)), True)
    compared = [
        _diff_file(secrets, secrets.mask_title(name), *files) for name, files in sides.items()
    ]
    diffs = [diff for diff, _ in compared]
    diffs += (_make_note(secrets.mask_title(path)) for path in paths[_MAX_FILES:])
    return KindResult(
        UNRENDERED,
        current="",
        proposed="",
        has_changes=None,
        diff="".join(diff.text for diff in diffs) or None,
        additions=sum(diff.additions for diff in diffs),
        deletions=sum(diff.deletions for diff in diffs),
        fields=tuple(field for _, fields in compared for field in fields),
    )


def _read_inputs(inputs: ChangedInputs) -> dict[str, list[_File]]:
    """Return both sides of each input, by its name."""
    sides = {
        path: [_read_file(root, path, inputs) for root in inputs.roots]
        for path in sorted(inputs.files)[:_MAX_FILES]
    }
    for title, pair in inputs.settings.items():
        sides[title] = [_File([settings] if settings else []) for settings in pair]
    return sides


def _collect_secrets(inputs: ChangedInputs, sides: Mapping[str, Sequence[_File]]) -> Secrets:
    secrets = Secrets(inputs.names, inputs.secrets)
    secrets.add_object_names(name for path in inputs.files for name in path.split("/"))
    secrets.set_inputs(inputs.values)
    secrets.collect(inputs.values)
    collect_secrets(inputs.related, secrets)
    for file in (file for files in sides.values() for file in files):
        secrets.collect(file.content, file.flags)
    return secrets


def _read_file(root: Path, path: str, inputs: ChangedInputs) -> _File:
    try:
        file = safe_join(root, path)
        if not file.exists():
            return _File([])
        if not file.is_file() or file.stat().st_size > _MAX_FILE_BYTES:
            return _File("", is_shown=False)
        text = file.read_text(encoding="utf-8")
    except (AgentRejected, UnicodeDecodeError):
        return _File("", is_shown=False)
    has_only_secrets = inputs.generates_secrets or bool(_SECRETS_PATH.search(path))
    maps, invalid_line = _parse_maps(path, text)
    if maps:
        are_manifests = all(item.keys() & {"metadata", "secretGenerator"} for item in maps)
        return _File(maps, is_shown=are_manifests or not has_only_secrets)
    # In other text, masking finds only the values that have a secret's name or format.
    may_be_secret = _SECRET_KIND.search(text) or _KEY_FILE.search(path)
    has_secret_name = any(map(inputs.names.is_secret, posixpath.basename(path).split(".")))
    return _File(text, not (may_be_secret or has_secret_name or has_only_secrets), invalid_line)


def _parse_maps(path: str, text: str) -> tuple[list[Any], str]:
    """Return the documents if all of them are maps, and the line of a syntax error."""
    if not path.endswith((".yaml", ".yml", ".json")):
        return [], ""
    try:
        values = [document.value for document in load_documents(text, source="")]
    except InvalidRequest as error:
        match = _SYNTAX_ERROR.search(error.message)
        return [], match[1] if match and "{{" not in text else ""
    return values if all(isinstance(value, dict) for value in values) else [], ""


def _diff_file(
    secrets: Secrets, name: str, before: _File, after: _File
) -> tuple[TextDiff, Sequence[FieldChange]]:
    """Return the masked diff, and if both sides have YAML, its fields below `name`."""
    if after.invalid_line and before.content and isinstance(before.content, list):
        # One side would be formatted and the other not, so that nearly every line would differ.
        return _make_note(name, f"line {after.invalid_line} isn't valid YAML"), ()
    if not (before.is_shown and after.is_shown):
        return _make_note(name), ()
    old, new = (secrets.mask_manifest(file.content, file.flags) for file in (before, after))
    new = annotate_changes(secrets, before.content, after.content, old, new)
    located: Sequence[FieldChange] = ()
    if all(isinstance(side, list) and len(side) == 1 for side in (old, new)):
        # Without context, only the path in a hunk's header says where a line is.
        located = find_field_changes(Writer().locate(old[0]), Writer().locate(new[0]))
    diff = diff_texts(_to_text(old), _to_text(new), names=(name, name), context=0, fields=located)
    if not all(side and isinstance(side, list) for side in (old, new)):
        return diff, ()
    return diff, find_field_changes(LocatedValue({name: old}), LocatedValue({name: new}))


def _make_note(name: str, reason: str = "the content isn't shown") -> TextDiff:
    return diff_texts("", f"(changed, but {reason})\n", names=(name, name))


def _to_text(content: Sequence[Any]) -> str:
    return content if isinstance(content, str) else "---\n".join(map(dump, content))
