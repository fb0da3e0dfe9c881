"""The names under which reports show guessed targets."""

from foretell.model.names import TargetNames
from tests.support.discovery import Discover
from tests.support.everyday.sources import CHART


def test_a_values_file_is_told_apart_from_the_defaults_of_its_chart(discover: Discover) -> None:
    inventories = discover(CHART | {"chart/envs/prod/values.yaml": ""})

    (resource,) = inventories.head.inventory.resources
    names = TargetNames.from_metadata(resource.metadata)
    assert names
    assert (resource.metadata["environment"], names.rendered_values) == ("prod", "prod/values.yaml")
