"""Parse Argo CD Applications, build their inventory, and find those that a change affects.

This package does no I/O. Callers fetch the data from the server and the repository.
"""
