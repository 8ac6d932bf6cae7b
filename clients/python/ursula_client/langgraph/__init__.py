"""LangGraph: a checkpointer, and a graph that records its runs as AG-UI events. See docs/reference/langgraph.md."""

from .. import runs

try:
    import langgraph.graph  # noqa: F401
except ModuleNotFoundError as error:
    if not (error.name or "").startswith("langgraph"):
        raise
    raise runs.missing("langgraph", "langgraph") from error

from .recorder import RecordedGraph
from .saver import UrsulaSaver

__all__ = ["RecordedGraph", "UrsulaSaver"]
