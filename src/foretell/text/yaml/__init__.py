"""Read and write YAML as Kubernetes does, which follows neither YAML 1.1 nor YAML 1.2.

kubectl, Helm and the API server use `sigs.k8s.io/yaml`, which parses with go-yaml v2 and converts
the values to JSON. `tests/real/text/test_yaml_oracle.py` compares this package with Helm.

- `load_documents` reads any YAML or JSON stream.
- `load_plain_documents` and `load_plain_values` also reject syntax that deployment tools read
  differently. Use them for manifests and Helm values.
- `dump` writes canonical YAML, and `compact.py` settings for people to edit.

Start reading at `reading.py`, which leads to `parser.py` and `builder.py`, or at `writing.py`.
"""

from foretell.text.yaml.documents import ParsedDocument, ParseError, PositionedScalar, YamlLimits
from foretell.text.yaml.entry_lines import find_entry_lines
from foretell.text.yaml.parser import parse_yaml
from foretell.text.yaml.plain import (
    check_key_case,
    decode_plain_yaml,
    load_plain_documents,
    load_plain_values,
)
from foretell.text.yaml.reading import LoadedDocument, load_documents
from foretell.text.yaml.writing import dump, locate_fields

__all__ = [
    "LoadedDocument",
    "ParseError",
    "ParsedDocument",
    "PositionedScalar",
    "YamlLimits",
    "check_key_case",
    "decode_plain_yaml",
    "dump",
    "find_entry_lines",
    "load_documents",
    "load_plain_documents",
    "load_plain_values",
    "locate_fields",
    "parse_yaml",
]
