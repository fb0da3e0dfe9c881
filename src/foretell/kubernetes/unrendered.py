"""Show how the inputs of a chart or directory change, if it can't be rendered.

If a chart can't be downloaded, the result is Unknown, but the diff of `values-prod.yaml` still
helps the reviewer. Without a render, there is no proof of which values end up in a Secret. So the
diff has no context lines, values that look secret are masked, and a file such as `.env` or
`secrets.yaml` is only reported as changed.
"""

import posixpath
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from foretell.errors import AgentRejected, InvalidRequest
from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.diff import collect_secrets
from foretell.kubernetes.diff.deployer_inputs import omit_unchanged_inputs
from foretell.model.results.result import UNRENDERED, KindResult
from foretell.secrets.change_notes import annotate_changes
from foretell.secrets.inputs import find_input_secrets
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.secrets.sensitivity import SensitiveFlags
from foretell.system.tree import safe_join
from foretell.text.decoding import decode_file
from foretell.text.diff.fields import FieldChange, LocatedValue, find_field_changes
from foretell.text.diff.unified import TextDiff, diff_texts
from foretell.text.lfs import is_lfs_pointer
from foretell.text.nested import find_maps, map_strings
from foretell.text.paths import is_yaml_or_json_name
from foretell.text.yaml import dump, load_documents, locate_fields
from foretell.text.yaml.reading import YamlSyntaxError

_MAX_FILES = 50
_MAX_FILE_BYTES = 256 * 1024
_SECRET_KIND = re.compile(r"""(?i)\bkind["']?\s*[:=]\s*["']?Secret\b|\bsecret\.new\b""")
"""Matches `kind: Secret` in a template, or a call of `secret.new`."""
_KEY_FILE = re.compile(
    r"""(?:^|[./_-])
    (?: env | envrc | key | pem | htpasswd | netrc | npmrc | pgpass | dockerconfigjson | kubeconfig
      | id_(?:rsa|ecdsa|ed25519) ) (?:$|\.(?!ya?ml))""",
    re.VERBOSE,
)
"""Matches `.env`, `.env.prod` and `tls.key`, but not `env.yaml`."""
_SECRETS_PATH = re.compile(
    r"""(?: ^ | (?<!external) (?<!sealed) [./_-] )  # the start of a word
    (?: secrets? | credentials )
    (?: [./] | [-_] [^/]{1,200}+ \Z )               # only a file's name may have more words
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""Matches `secrets.yaml`, `secrets-prod.yaml` and `secrets/db`, but not `external-secrets/`."""
_STRING_OR_COMMENT = re.compile(r"""(?<![\w}])(?P<string>"[^"\n]*+"|'[^'\n]*+')|(?<!\S)#.*""")
_GENERATED_SECRETS: SensitiveFlags = {"secretGenerator": {"*": {"literals": {"*": True}}}}


class ChangedInputs(Frozen):
    """The changed inputs of the charts and directories that couldn't be rendered.

    Attributes:
        roots: The checkouts of the base and the head. It may be empty if there are no `files`.
        files: Paths in those checkouts.
        settings: The old and new value of each input that isn't a file, by its name in the diff.
        names: The patterns of secret keys, such as `password`.
        secrets: Values that are already known to be secret.
        values: Helm values and Flux variables, to collect more secrets from.
        related: The YAML of rendered Secrets, to collect more secrets from.
        generates_secrets: A Kustomize `secretGenerator` may read any file that isn't a manifest.
        omitted: The names of the `settings` that are searched for secrets, but not shown.
        set_files: The path of each file that is masked as a value, and values with only its key.
    """

    roots: Sequence[Path]
    files: Collection[str]
    settings: NoRepr[Mapping[str, tuple[Mapping[str, Any], Mapping[str, Any]]]]
    names: SecretNames
    secrets: NoRepr[Collection[str]]
    values: NoRepr[Sequence[Mapping[str, Any]] | None] = None
    related: NoRepr[str] = ""
    generates_secrets: bool = False
    omitted: tuple[str, ...] = ()
    set_files: Sequence[tuple[str, Mapping[str, Any]]] = ()

    @property
    def files_to_read(self) -> list[str]:
        """The first `files`, up to the limit."""
        return sorted(self.files)[:_MAX_FILES]

    @property
    def files_over_limit(self) -> list[str]:
        """The remaining `files`, which the diff only names."""
        return sorted(self.files)[_MAX_FILES:]


class _File(Frozen):
    """An input in one revision.

    Attributes:
        content: Its YAML documents if all are maps, or else its text.
        is_shown: False if it's unreadable, or may have secrets that masking would miss.
        invalid_line: The line of the syntax error in a YAML file that isn't a template.
        text: The source of the documents, if it could be masked as plain text.
    """

    content: NoRepr[list[Any] | str]
    is_shown: bool = True
    invalid_line: int | None = None
    text: NoRepr[str | None] = None

    @property
    def flags(self) -> SensitiveFlags:
        """The fields that are secret whatever their name or value."""
        return {"*": _GENERATED_SECRETS} if isinstance(self.content, list) else None


_MISSING_FILE = _File([])
_UNREADABLE_FILE = _File("", is_shown=False)


class _FilePair(NamedTuple):
    old: _File
    new: _File


class _ParsedYaml(NamedTuple):
    maps: list[Any]
    invalid_line: int | None = None


def diff_inputs(inputs: ChangedInputs) -> KindResult:
    """Return an Unknown result with the masked diff of the inputs."""
    files = _read_inputs(inputs)
    secrets = _collect_confirmed_secrets(inputs, files)
    secrets.collect(inputs.values)
    secrets.collect(list(_find_possible_secrets(inputs, files)), flags=True)  # all are secret

    diffs = []
    field_changes: list[FieldChange] = []
    for name, (old, new) in files.items():
        if name in inputs.omitted:
            continue
        diff, changes = _diff_file(secrets, secrets.mask_title(name), old, new)
        diffs.append(diff)
        field_changes += changes

    diffs += [_make_note(secrets.mask_title(path)) for path in inputs.files_over_limit]
    return KindResult(
        UNRENDERED,
        current="",
        proposed="",
        has_changes=None,
        diff="".join(diff.text for diff in diffs) or None,
        additions=sum(diff.additions for diff in diffs),
        deletions=sum(diff.deletions for diff in diffs),
        fields=tuple(field_changes),
    )


def list_input_secrets(inputs: ChangedInputs) -> frozenset[str]:
    """Return the values in the inputs that a successful render might have shown to be secret."""
    return _find_possible_secrets(inputs, _read_inputs(inputs))


def _find_possible_secrets(inputs: ChangedInputs, files: Mapping[str, _FilePair]) -> frozenset[str]:
    secrets = _collect_confirmed_secrets(inputs, files)
    confirmed = secrets.list_values()
    secrets.collect(inputs.values)
    known = secrets.list_values()

    contents = [(old.content, new.content) for old, new in files.values()]
    related = [inputs.values, _parse_yaml(inputs.related).maps]
    return frozenset(find_input_secrets(contents, related, known, unconfirmed=known - confirmed))


def _read_inputs(inputs: ChangedInputs) -> dict[str, _FilePair]:
    files = {}
    for path in inputs.files_to_read:
        base, head = inputs.roots
        files[path] = _FilePair(_read_file(base, path, inputs), _read_file(head, path, inputs))
    for name, (old, new) in inputs.settings.items():
        files[name] = _FilePair(_make_settings_file(old), _make_settings_file(new))
    return files


def _make_settings_file(settings: Mapping[str, Any]) -> _File:
    return _File([settings]) if settings else _MISSING_FILE


def _collect_confirmed_secrets(inputs: ChangedInputs, files: Mapping[str, _FilePair]) -> Secrets:
    """Collect the secrets of the inputs and of Secrets, but not those of other Helm values."""
    secrets = Secrets(inputs.names, inputs.secrets)
    secrets.add_object_names(name for path in inputs.files for name in path.split("/"))
    secrets.set_inputs(inputs.values)
    secrets.collect(list(filter(is_secret_manifest, find_maps(inputs.values))))
    collect_secrets(inputs.related, secrets)
    for pair in files.values():
        for file in pair:
            secrets.collect(file.content, file.flags)
    return secrets


def _read_file(root: Path, path: str, inputs: ChangedInputs) -> _File:
    try:
        file = safe_join(root, path)
        if not file.exists():
            return _MISSING_FILE
        if not file.is_file() or file.stat().st_size > _MAX_FILE_BYTES:
            return _UNREADABLE_FILE
        content = file.read_bytes()
        if is_lfs_pointer(content):
            return _UNREADABLE_FILE
        text = decode_file(content, path).replace("\r\n", "\n")
    except AgentRejected, InvalidRequest:
        return _UNREADABLE_FILE

    if keys := [key for set_file, key in inputs.set_files if set_file == path]:
        values = [map_strings(key, lambda _: text) for key in keys]
        return _File(values, is_shown=_can_mask_text(text, path, inputs))
    if not is_yaml_or_json_name(path):
        return _File(text, is_shown=_can_mask_text(text, path, inputs))
    maps, invalid_line = _parse_yaml(text)
    if maps:
        source = text if _can_mask_text(text, path, inputs) else None
        return _File(maps, is_shown=_can_mask_documents(maps, path, inputs), text=source)
    return _File(text, is_shown=_can_mask_text(text, path, inputs), invalid_line=invalid_line)


def _can_mask_documents(maps: list[Any], path: str, inputs: ChangedInputs) -> bool:
    # In a manifest or a kustomization, the structure shows which fields to mask.
    are_manifests = all(
        {"kind", "metadata"} <= doc.keys() or "secretGenerator" in doc for doc in maps
    )
    return are_manifests or not _may_be_entirely_secret(path, inputs)


def _can_mask_text(text: str, path: str, inputs: ChangedInputs) -> bool:
    # In plain text, masking finds only the values that have a secret's name or format. So any sign
    # of a secret hides the whole file.
    return not (
        _may_be_entirely_secret(path, inputs)
        or _SECRET_KIND.search(text)
        or _KEY_FILE.search(path)
        or any(map(inputs.names.is_secret, posixpath.basename(path).split(".")))
    )


def _may_be_entirely_secret(path: str, inputs: ChangedInputs) -> bool:
    return inputs.generates_secrets or bool(_SECRETS_PATH.search(path))


def _parse_yaml(text: str) -> _ParsedYaml:
    """Return the documents if all of them are maps, and otherwise none."""
    try:
        values = [document.value for document in load_documents(text, source="")]
    except YamlSyntaxError as error:
        is_template = "{{" in text
        return _ParsedYaml([], invalid_line=None if is_template else error.line)
    except InvalidRequest:
        return _ParsedYaml([])
    return _ParsedYaml(values if all(isinstance(value, dict) for value in values) else [])


def _diff_file(
    secrets: Secrets, name: str, old_file: _File, new_file: _File
) -> tuple[TextDiff, Sequence[FieldChange]]:
    """Return the masked diff, and for YAML also the changed fields, with `name` as their root."""
    if new_file.invalid_line is not None and _has_documents(old_file.content):
        return _make_note(name, f"line {new_file.invalid_line} isn't valid YAML"), ()
    contents = old_file.content, new_file.content
    has_text = any(isinstance(text, str) and _strip_comments(text).strip() for text in contents)
    if has_text and any(map(_has_documents, contents)):
        # Documents are printed in sorted form, so comparing them with text would invent changes.
        old_file, new_file = _as_text(old_file, secrets), _as_text(new_file, secrets)
    if not (old_file.is_shown and new_file.is_shown):
        return _make_note(name), ()

    old = secrets.mask_manifest(old_file.content, old_file.flags)
    unannotated = secrets.mask_manifest(new_file.content, new_file.flags)
    new = annotate_changes(
        secrets, old_file.content, new_file.content, masked_old=old, masked_new=unannotated
    )
    are_both_yaml = _has_documents(old) and _has_documents(new)

    # There are no context lines, because an unchanged value may be secret too. Instead, each hunk's
    # header gets the path of its field.
    hunk_fields: Sequence[FieldChange] = ()
    if are_both_yaml and len(old) == len(new) == 1:
        hunk_fields = find_field_changes(locate_fields(old[0]), locate_fields(new[0]))
    diff = diff_texts(
        _to_text(old), _to_text(new), names=(name, name), context=0, fields=hunk_fields
    )

    if not are_both_yaml:
        return diff, ()
    # The fields below a renamed key count as changed, although the diff lacks their lines.
    old, new = omit_unchanged_inputs(old, new, is_input=True)
    return diff, find_field_changes(LocatedValue({name: old}), LocatedValue({name: new}))


def _as_text(file: _File, secrets: Secrets) -> _File:
    """Return a file's text without comments. Withhold YAML with secrets, which text may reveal."""
    if isinstance(file.content, str):
        return _File(_strip_comments(file.content), is_shown=file.is_shown)
    if file.text is None or secrets.mask_value(file.content, file.flags) != file.content:
        return _UNREADABLE_FILE
    return _File(_strip_comments(file.text), is_shown=file.is_shown)


def _strip_comments(text: str) -> str:
    return _STRING_OR_COMMENT.sub(r"\g<string>", text)


def _has_documents(content: list[Any] | str) -> bool:
    """Return whether the content is parsed YAML, and not plain text or a missing file."""
    return isinstance(content, list) and bool(content)


def _make_note(name: str, reason: str = "the content isn't shown") -> TextDiff:
    return diff_texts("", f"(changed, but {reason})\n", names=(name, name))


def _to_text(content: Sequence[Any]) -> str:
    return content if isinstance(content, str) else "---\n".join(map(dump, content))
