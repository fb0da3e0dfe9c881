"""Test tools for authors of agent plug-ins: the contract suite, a clock and a scripted agent."""
