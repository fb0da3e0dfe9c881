"""Create and connect the components of a local plan, a server or the operator."""
