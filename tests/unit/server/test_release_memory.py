"""A server releases memory between plans."""

import gc
import weakref

from foretell.server.setup import release_memory


class InterruptedStep:
    def __init__(self) -> None:
        self.cycle = self


def test_old_reference_cycles_are_released() -> None:
    step = InterruptedStep()
    reference = weakref.ref(step)
    gc.collect()  # moves it to the oldest generation
    del step
    release_memory()
    assert reference() is None
