"""The names of a rule's files, and the format of its examples.

`NAME.rego` can have two kinds of tests. `NAME_test.rego` has `test_` rules, which import the rule's
package and set `input` using `with`. An example `NAME.CASE.yaml` has an `input`, and the expected
messages in `deny` and `warn`, in any order.
"""

from collections.abc import Mapping
from typing import Any

from foretell.errors import InvalidRequest
from foretell.text.yaml import load_documents

RULE_SUFFIX = ".rego"
TEST_SUFFIX = "_test.rego"
EXAMPLE_SUFFIXES = (".yaml", ".yml", ".json")
_EXAMPLE_KEYS = {"input", "deny", "warn"}


def guess_rule_file(test_file: str) -> str:
    """Return `NAME.rego` for `NAME_test.rego` or `NAME.CASE.yaml`."""
    if test_file.endswith(TEST_SUFFIX):
        return test_file.removesuffix(TEST_SUFFIX) + RULE_SUFFIX
    directory, slash, basename = test_file.rpartition("/")
    return directory + slash + basename.partition(".")[0] + RULE_SUFFIX


def is_rule_file(name: str) -> bool:
    return name.endswith(RULE_SUFFIX) and not name.endswith(TEST_SUFFIX)


def is_test_of(file: str, rule_file: str) -> bool:
    stem = rule_file.removesuffix(RULE_SUFFIX)
    return file == stem + TEST_SUFFIX or is_example_of(file, rule_file)


def is_example_of(file: str, rule_file: str) -> bool:
    """Return whether `file` is an example, such as `NAME.CASE.yaml` for `NAME.rego`."""
    stem = rule_file.removesuffix(RULE_SUFFIX)
    return file.startswith(f"{stem}.") and file.endswith(EXAMPLE_SUFFIXES)


def read_example(text: str, name: str) -> Mapping[str, Any]:
    """Parse the example in the file `name`. Raises InvalidRequest."""
    documents = load_documents(text, source=name)
    value = documents[0].value if len(documents) == 1 else None
    if not isinstance(value, dict) or not isinstance(value.get("input"), dict):
        raise InvalidRequest("expected a map with `input` (a map) and `deny` (a list of messages)")
    if unknown := value.keys() - _EXAMPLE_KEYS:
        raise InvalidRequest(f"unknown key {min(unknown)!r}: expected input, deny and warn")

    for key in ("deny", "warn"):
        messages = [] if value.get(key) is None else value[key]
        if not isinstance(messages, list) or not all(isinstance(entry, str) for entry in messages):
            raise InvalidRequest(f'{key}: expected a list of messages, such as ["not allowed"]')
    return value
