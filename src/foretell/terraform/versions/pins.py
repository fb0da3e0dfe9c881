"""Find the pin that applies to a stack.

    .tool-versions          terraform 1.9.8     applies to app
    app/
    db/.terraform-version   1.5.7               applies to db, because it's nearer
    lab/.terraform-version  latest              pins nothing, and hides the file at the top

A project in `atlantis.yaml` wins over these files. Only normalized requests leave this module, so a
pull request can neither name an executable, nor get a file's content into a message.
"""

from collections.abc import Iterator, Mapping, Sequence

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.terraform.graph.unit_paths import TextTree
from foretell.terraform.names import DEFAULT_WORKSPACE
from foretell.terraform.versions.atlantis import AtlantisRequest, find_atlantis_request
from foretell.terraform.versions.pin_files import (
    ASDF_FILE,
    ENV_FILES,
    MISE_FILES,
    PIN_FILES,
    read_requests,
)
from foretell.terraform.versions.requests import (
    UNSUPPORTED,
    is_number,
    make_filter,
    normalize_request,
)
from foretell.text.paths import join, list_parents


class VersionPin(Frozen):
    """A tool and its version.

    Attributes:
        tool: "terraform" or "tofu".
        version: A result of `normalize_request`, such as `1.5.7` or `~> 1.5.0`. `find_pin` leaves
            it None only for a `terraform_distribution` without a version.
        path: The pin's file, from the repository's top.
        required: The stack's `required_version`, for `min-required` and `latest-allowed`.
    """

    tool: str
    version: str | None
    path: str
    required: str = ""

    def allows(self, version: str) -> bool:
        """Return whether a version fits the request."""
        if self.version is None:
            return True
        is_for_asdf = not self.path.endswith(ENV_FILES)
        return make_filter(self.version, required=self.required, is_for_asdf=is_for_asdf)(version)

    def describe(self) -> str:
        """Return a clause such as `db/.terraform-version pins terraform 1.5.7`."""
        return f"{self.path} pins {self.tool} {self.version or ''}".rstrip()


def find_pin(
    tree: TextTree,
    module: str,
    *,
    workspace: str | None,
    required_tool: str | None,
    default_tool: str,
) -> VersionPin | None:
    """Return the pin of the stack in the directory `module`, or None if it has none.

    Args:
        required_tool: The only tool that can run the stack, because of its `.tofu` files or its
            unit's `terraform_binary`.
        default_tool: The tool to prefer if one directory pins both.

    Raises:
        AgentRejected: A pin is invalid, or contradicts another one or `required_tool`.
    """
    request = find_atlantis_request(tree, module, workspace or DEFAULT_WORKSPACE)
    if request:
        pin = _complete_request(tree, module, request)
    else:
        pin = _find_file_pin(tree, module, required_tool, default_tool)

    if pin and required_tool not in (None, pin.tool):
        raise AgentRejected(
            f"{pin.describe()}, but the stack's .tofu files or `terraform_binary` need "
            f"{required_tool}: pin {required_tool} for this stack"
        )
    return pin


def _complete_request(tree: TextTree, module: str, request: AtlantisRequest) -> VersionPin | None:
    """Return the pin of an Atlantis project, which may set only the tool or only the version."""
    tool = request.tool or "terraform"
    if request.version is None:
        file_pin = _find_nearest(tree, module, [tool]).get(tool)
        return file_pin or VersionPin(tool, None, request.path)

    version = normalize_request(request.version)
    return VersionPin(tool, version, request.path) if version or request.tool else None


def _find_file_pin(
    tree: TextTree, module: str, required_tool: str | None, default_tool: str
) -> VersionPin | None:
    other_tool = "tofu" if default_tool == "terraform" else "terraform"
    pins = _find_nearest(tree, module, [default_tool, other_tool])
    if required_tool and required_tool in pins:
        return pins[required_tool]
    return next(iter(pins.values()), None)


def _find_nearest(tree: TextTree, module: str, tools: Sequence[str]) -> Mapping[str, VersionPin]:
    """Return each tool's nearest pin, ordered by distance and then like `tools`."""
    nearest: dict[str, VersionPin | None] = {}
    for directory in (module, *list_parents(module)):
        pins = list(_read_directory(tree, directory))
        for tool in tools:
            tool_pins = [pin for pin in pins if pin.tool == tool]
            if tool_pins and tool not in nearest:
                nearest[tool] = _reconcile(tool_pins)
    return {tool: pin for tool, pin in nearest.items() if pin}


def _read_directory(tree: TextTree, directory: str) -> Iterator[VersionPin]:
    """Yield the pins in one directory. A request such as `latest` has the version None."""
    mise_tools = set()
    for name in PIN_FILES:  # mise's files come before ASDF_FILE, which they override
        path = join(directory, name)
        text = tree.read_text(path)
        if not text:
            continue

        for tool, request in read_requests(directory, name, text).items():
            if name in MISE_FILES:
                mise_tools.add(tool)
            if name != ASDF_FILE or tool not in mise_tools:
                yield VersionPin(tool, normalize_request(request), path)


def _reconcile(pins: Sequence[VersionPin]) -> VersionPin | None:
    """Return the most precise of one directory's pins of a tool, or raise if they disagree."""
    precise = max(pins, key=lambda pin: _rank_precision(pin.version))
    version = precise.version
    if version is None:
        return None
    if version == UNSUPPORTED:  # it may disagree with the others
        return precise

    for pin in pins:
        if pin.version not in (None, version) and not (is_number(version) and pin.allows(version)):
            raise AgentRejected(
                f"{precise.describe()}, but {pin.describe()}: make them agree, or remove one"
            )
    return precise


def _rank_precision(request: str | None) -> tuple[bool, bool, int]:
    return request == UNSUPPORTED, is_number(request or ""), len(request or "")
