"""Paths within the project."""

from pathlib import Path

ROOT = Path(__file__).parents[2]
