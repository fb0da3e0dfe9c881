"""Predict how Flux, Argo CD or Helm applies each changed object, such as by pruning it.

Start reading at `prediction.py`. It finds each object's deployers (`ownership.py`), and evaluates
their rules (`effects.py`, `ignored_fields.py`). `warnings.py` has the consequences that no single
object's diff shows.
"""
