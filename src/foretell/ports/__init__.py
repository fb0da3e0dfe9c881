"""Protocols for everything that the engine needs from outside.

The contract suites in `foretell.testing` and `tests/contract` test what the docstrings promise.
Adapters translate their errors to those of `domain/errors.py` and chain the cause.
"""

from foretell.ports.agent import (
    Agent,
    Agents,
    AgentSettings,
    AgentTools,
    Cache,
    Isolation,
    MaskedSecret,
    ResolvedValue,
    Secrets,
    Templates,
)
from foretell.ports.pull_requests import (
    Delivery,
    Forge,
    Forks,
    PullRequestFilters,
    PullRequestState,
    Reaction,
)
from foretell.ports.reports import Reporter
from foretell.ports.rows import (
    FinalStatus,
    InventoryItem,
    InventoryKind,
    Job,
    OverrideRecord,
    PlanInputs,
    PlanLimits,
    PlannedInvocation,
    PlannedTarget,
    PlanUsage,
    RequestContext,
    Role,
    Step,
    Token,
    Workspace,
)
from foretell.ports.services import Clock, IdGenerator, RateLimiter, Selectors, Validator
from foretell.ports.store import Store, Tx

__all__ = [
    "Agent",
    "AgentSettings",
    "AgentTools",
    "Agents",
    "Cache",
    "Clock",
    "Delivery",
    "FinalStatus",
    "Forge",
    "Forks",
    "IdGenerator",
    "InventoryItem",
    "InventoryKind",
    "Isolation",
    "Job",
    "MaskedSecret",
    "OverrideRecord",
    "PlanInputs",
    "PlanLimits",
    "PlanUsage",
    "PlannedInvocation",
    "PlannedTarget",
    "PullRequestFilters",
    "PullRequestState",
    "RateLimiter",
    "Reaction",
    "Reporter",
    "RequestContext",
    "ResolvedValue",
    "Role",
    "Secrets",
    "Selectors",
    "Step",
    "Store",
    "Templates",
    "Token",
    "Tx",
    "Validator",
    "Workspace",
]
