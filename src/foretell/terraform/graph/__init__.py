"""Which stack reads which, and the outputs that one hands to the next. No I/O.

A change in one stack can change the stacks that read its outputs. `configuration.py` finds these
reads in the code, `order.py` sorts the stacks, and `outputs.py` passes planned outputs on. Start
reading at `order.py`.
"""
