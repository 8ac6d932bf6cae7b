"""Sessions and traces of the OpenAI Agents SDK in Ursula. See docs/guides/openai-agents.md."""

from importlib.util import find_spec

from .. import runs

if find_spec("agents") is None:
    raise runs.missing("openai-agents", "openai_agents")

from .session import UrsulaSession
from .tracing import UrsulaTracingProcessor

__all__ = ["UrsulaSession", "UrsulaTracingProcessor"]
