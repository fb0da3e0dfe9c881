"""Foretell shows what a deployment will change before it happens.

Programs can use `plan` and `plan_async` from here, and the modules `foretell.agents`,
`foretell.errors` and `foretell.testing`. See docs/guides/python.md. All other modules are internal.

To read the code, start with docs/architecture.md, and then with `planning/commit.py`.
"""

__all__ = ["CommitReport", "Conclusion", "Report", "Risk", "plan", "plan_async"]

# Each command and each child process imports this module, so it imports nothing, not even `typing`.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from foretell.api import CommitReport, Conclusion, Report, Risk, plan, plan_async
else:

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module 'foretell' has no attribute {name!r}")
        from foretell import api

        return getattr(api, name)
