"""The public API for writing an agent, a plug-in that plans a target.

See docs/guides/write-an-agent.md.
"""

from foretell.engine.agent.config import ConfigReader
from foretell.engine.agent.field_types import OneLine
from foretell.engine.agent.interface import Agent, AgentTools
from foretell.errors import AgentRejected, AgentUnavailable, MachineFailure
from foretell.inventory.validation import STRICT
from foretell.kubernetes.agent.base import ManifestAgent
from foretell.kubernetes.agent.compare import compare_manifests
from foretell.kubernetes.agent.manifests import DiffConfig, Manifests
from foretell.kubernetes.agent.sides import ConfiguredSide
from foretell.model.diagnostic import Diagnostic
from foretell.model.finding import Finding, Severity
from foretell.model.inputs.context import Side
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.invocation import Leftovers
from foretell.model.plan import InvocationId, JsonObject
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import Done, Kind, KindResult, Outcome, Pending, Unsupported
from foretell.reasons import Reason
from foretell.system.isolation.process import Limits, ProcessError, run
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.system.output import tail

__all__ = [
    "STRICT",
    "Action",
    "Agent",
    "AgentRejected",
    "AgentTools",
    "AgentUnavailable",
    "ConfigReader",
    "ConfiguredSide",
    "Diagnostic",
    "DiffConfig",
    "DispatchContext",
    "Done",
    "Finding",
    "InvocationId",
    "JsonObject",
    "Kind",
    "KindResult",
    "Leftovers",
    "Limits",
    "MachineFailure",
    "ManifestAgent",
    "Manifests",
    "OneLine",
    "Outcome",
    "Pending",
    "ProcessError",
    "Reason",
    "ResourceChange",
    "Severity",
    "Side",
    "Unsupported",
    "compare_manifests",
    "get_scratch_directory",
    "run",
    "tail",
]
