"""LangGraph: a checkpointer, and a graph that records its runs as AG-UI events. See docs/reference/langgraph.md."""

from .integrations import runs

try:
    import langgraph.graph  # noqa: F401
except ModuleNotFoundError as error:
    if not (error.name or "").startswith("langgraph"):
        raise
    raise runs.missing("langgraph", "langgraph") from error

from .integrations.langgraph.recorder import RecordedGraph
from .integrations.langgraph.saver import UrsulaSaver

__all__ = ["RecordedGraph", "UrsulaSaver"]
