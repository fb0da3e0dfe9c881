"""The steps of a plan: submit, fan_out, invoke, settle and report.

Each step is one module. Steps don't import each other: a step saves its result and enqueues the
next one. Every step can run twice, even in parallel. `in_memory` runs a whole plan with the same
functions, but without a store and a queue. Start reading at `in_memory.py`, or follow the steps
from `submit.py`.
"""
