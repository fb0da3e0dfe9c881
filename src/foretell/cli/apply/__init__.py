"""`foretell apply`."""
