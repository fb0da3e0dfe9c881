"""The tests of the store, by subject. `tests/contract/server/test_store.py` runs them."""

from tests.support.store_contract.harness import QueueReader, StoreHarness
from tests.support.store_contract.inventory import InventoryTests
from tests.support.store_contract.invocation import InvocationTests
from tests.support.store_contract.listing import ListingTests
from tests.support.store_contract.override import OverrideTests
from tests.support.store_contract.plan import PlanTests
from tests.support.store_contract.pull_request import PullRequestTests
from tests.support.store_contract.queue import QueueTests
from tests.support.store_contract.report import ReportTests
from tests.support.store_contract.token import TokenTests
from tests.support.store_contract.watch import WatchTests

__all__ = ["QueueReader", "StoreContract", "StoreHarness"]


class StoreContract(
    PlanTests,
    InvocationTests,
    ListingTests,
    QueueTests,
    InventoryTests,
    OverrideTests,
    TokenTests,
    ReportTests,
    PullRequestTests,
    WatchTests,
):
    """All tests of the contract."""
