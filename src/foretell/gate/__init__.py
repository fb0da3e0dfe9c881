"""Decide what is planned for a change, by whose rules, and which files block it (ADR 30)."""
