"""Read and write YAML as Kubernetes does, which follows neither YAML 1.1 nor YAML 1.2.

kubectl, Helm and the API server use `sigs.k8s.io/yaml`, a fork of go-yaml v2, and convert its
values to JSON. `tests/real/text/test_yaml_oracle.py` compares this package with helm. Start reading
at `reading.py`, or at `writing.py` for the output.
"""

from foretell.text.yaml.parser import (
    ParsedDocument,
    ParseError,
    PositionedScalar,
    YamlLimits,
    find_entry_lines,
    parse_yaml,
)
from foretell.text.yaml.plain import check_key_case, load_plain_documents, load_plain_values
from foretell.text.yaml.reading import LoadedDocument, decode_text, load_documents
from foretell.text.yaml.writing import Writer, dump

__all__ = [
    "LoadedDocument",
    "ParseError",
    "ParsedDocument",
    "PositionedScalar",
    "Writer",
    "YamlLimits",
    "check_key_case",
    "decode_text",
    "dump",
    "find_entry_lines",
    "load_documents",
    "load_plain_documents",
    "load_plain_values",
    "parse_yaml",
]
