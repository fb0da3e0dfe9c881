"""Generate the Applications of an ApplicationSet (Argo CD's docs, "Generators")."""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import partial
from itertools import islice, product
from pathlib import Path, PurePosixPath
from typing import Any

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.owner import add_default_finalizer
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.folders import RepositoryReader
from foretell.kubernetes.sources.objects import YamlDocument
from foretell.kubernetes.sources.specs import GitPath, NotRenderable
from foretell.model.context import merge_config
from foretell.system.reads import Reads
from foretell.text.nested import map_strings
from foretell.text.yaml import dump, load_documents

GO_TEMPLATE_CHART = Path(__file__).with_name("go_template")
_MAX_APPLICATIONS = 1000
_PARAMETER = re.compile(r"\{\{([^{}]*)\}\}")

Parameters = Mapping[str, Any]


def list_git_generators(generator: Fields) -> list[tuple[Fields, GitPath]]:
    """Return the git generators in a generator, each with the repository that it reads."""
    generators = (generator, *generator.get_map("matrix").get_maps("generators"))
    return [
        (entry, _get_repository_root(entry.get_map("git")))
        for entry in generators
        if "git" in entry
    ]


def _get_repository_root(git: Fields) -> GitPath:
    return GitPath(".", git.get_str("repoURL"), git.get_str("revision"))


def generate_parameters(
    spec: Fields, generator: Fields, checkouts: Mapping[GitPath, Path], reads: Reads | None = None
) -> list[Parameters]:
    """Return the parameters of each Application. `checkouts` has each repository's root."""
    uses_go_template = spec.get_bool("goTemplate")
    generated = _ParameterGenerator(checkouts, uses_go_template, reads).generate(generator)
    parameters = list(islice(generated, _MAX_APPLICATIONS + 1))
    if len(parameters) > _MAX_APPLICATIONS:
        raise AgentRejected(f"it generates more than {_MAX_APPLICATIONS:,} Applications: split it")
    return parameters


@dataclass(frozen=True, slots=True)
class _ParameterGenerator:
    checkouts: Mapping[GitPath, Path]
    uses_go_template: bool
    reads: Reads | None

    def generate(self, generator: Fields) -> Iterator[Parameters]:
        generator.reject_unsupported("selector", "merge")
        kind = next(iter(generator.value), "")
        fields = generator.get_map(kind)
        fields.reject_unsupported("elementsYaml", "template")
        if kind == "list":
            return (element.value for element in fields.get_maps("elements"))
        if kind == "git":
            return self._generate_from_git(fields)
        if kind == "matrix":
            return self._generate_matrix(fields.get_maps("generators"))
        raise NotRenderable(f"only Argo CD can evaluate its generator {kind}")

    def _generate_matrix(self, generators: Sequence[Fields]) -> Iterator[Parameters]:
        if len(generators) != 2 or any("matrix" in generator for generator in generators):
            raise NotRenderable("only a matrix of two generators of type list or git is supported")
        if "{{" in json.dumps(generators[1].value):
            raise NotRenderable("templates in the second generator of a matrix aren't supported")
        for first, second in product(*map(self.generate, generators)):
            yield merge_config(second, first)

    def _generate_from_git(self, git: Fields) -> Iterator[Parameters]:
        if "{{" in json.dumps(git.value):
            raise NotRenderable("templates in a git generator aren't supported")
        root = self.checkouts[_get_repository_root(git)].resolve()
        reader = RepositoryReader(root, reads=self.reads)
        folder_rules, file_rules = git.get_maps("directories"), git.get_maps("files")
        for path in sorted(reader.find(".").rglob("*")):
            name = PurePosixPath(reader.relative_path(path))
            if path.is_dir() and not path.is_symlink():
                if _is_selected(folder_rules, partial(_matches_folder, name)):
                    reader.find(str(name))  # the folder's existence is an input
                    yield self._make_path_parameters(git, name)
            elif _is_selected(file_rules, partial(fnmatchcase, str(name))):
                for content in _read_parameter_file(reader, path):
                    yield {
                        **content.value,
                        **self._make_path_parameters(git, name.parent, name.name),
                    }

    def _make_path_parameters(
        self, git: Fields, folder: PurePosixPath, file: str = ""
    ) -> Parameters:
        """Return the `path` parameters of a git generator: nested for Go templates, else flat."""
        names = {"basename": folder.name or "."} | ({"filename": file} if file else {})
        names |= {f"{key}Normalized": _to_dns_name(name) for key, name in names.items()}
        parameters: dict[str, Any]
        if self.uses_go_template:
            parameters = {"path": {**names, "path": str(folder), "segments": list(folder.parts)}}
        else:
            parameters = {"path": str(folder), **dict(_flatten(names, "path."))}
            parameters |= {f"path[{index}]": part for index, part in enumerate(folder.parts)}
        prefix = git.get_str("pathParamPrefix")
        return ({prefix: parameters} if prefix else parameters) | git.pick("values")


def _is_selected(rules: Sequence[Fields], matches: Callable[[str], bool]) -> bool:
    """Return whether some rule of a git generator includes a path, and no rule excludes it."""
    exclude_flags = [rule.get_bool("exclude") for rule in rules if matches(rule.get_str("path"))]
    return bool(exclude_flags) and not any(exclude_flags)


def _matches_folder(folder: PurePosixPath, pattern: str) -> bool:
    """Return whether the folder matches the pattern. Hidden folders never match.

    As in Go's `path.Match`, `*` doesn't match a slash.
    """
    patterns = pattern.replace("[^", "[!").split("/")
    return len(patterns) == len(folder.parts) and all(
        fnmatchcase(part, part_pattern) and not part.startswith(".")
        for part, part_pattern in zip(folder.parts, patterns, strict=True)
    )


def _read_parameter_file(reader: RepositoryReader, path: Path) -> list[Fields]:
    name = reader.relative_path(path)
    documents = load_documents(reader.read(path), source=name)
    content = documents[0].value if documents else {}
    entries = content if isinstance(content, list) else [content]
    return Fields({name: entries}).get_maps(name)


def _to_dns_name(name: str) -> str:
    return re.sub(r"[^-a-z0-9.]", "-", name.lower())[:253].strip("-.")


def _flatten(value: Any, prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the dotted path and string value of each scalar, such as `("a.b.0", "x")`."""
    if isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _flatten(item, f"{prefix}{key}.")
    else:
        yield prefix.removesuffix("."), value if isinstance(value, str) else json.dumps(value)


def make_template_values(spec: Fields, parameters: Sequence[Parameters]) -> dict[str, str]:
    """Return the values for Foretell's helper chart, which makes Helm evaluate Go templates."""
    templates: list[str] = []
    _map_templates(spec.pick("template", "templatePatch"), templates.append)
    return {"input": json.dumps({"templates": templates, "parameters": parameters})}


def parse_go_template_output(spec: Fields, output: str) -> list[YamlDocument]:
    """Build an ApplicationSet's Applications from its Go templates, as rendered by Helm."""
    applications = Fields.parse(output, "the rendered template").get_maps("applications")
    return [_make_application(spec, rendered.get_str) for rendered in applications]


def render_plain_templates(spec: Fields, parameters: Sequence[Parameters]) -> list[YamlDocument]:
    """Render an ApplicationSet without `goTemplate`. An unknown `{{name}}` is left as it is."""

    def render(values: Mapping[str, str], text: str) -> str:
        return _PARAMETER.sub(lambda match: values.get(match[1].strip(), match[0]), text)

    return [_make_application(spec, partial(render, dict(_flatten(entry)))) for entry in parameters]


def _make_application(spec: Fields, render: Callable[[str], str]) -> YamlDocument:
    rendered = Fields(_map_templates(spec.pick("template", "templatePatch"), render), "spec.")
    application = add_default_finalizer(rendered.get_map("template").value, spec.value)
    if patch := Fields.parse(rendered.get_str("templatePatch"), "templatePatch").value:
        application = merge_config(application, patch)
    header = {"apiVersion": "argoproj.io/v1alpha1", "kind": "Application"}
    metadata = {**Fields(application).get_map("metadata").value, "namespace": None}
    return YamlDocument(dump({**application, **header, "metadata": metadata}))


def _map_templates(value: Any, render: Callable[[str], Any]) -> Any:
    """Apply `render` to every key and string that contains a template, at any depth."""
    return map_strings(value, lambda text: render(text) if "{{" in text else text, keys=True)
