"""Sessions and traces of the OpenAI Agents SDK in Ursula. See docs/guides/openai-agents.md."""

from importlib.util import find_spec

from .integrations import runs

if find_spec("agents") is None:
    raise runs.missing("openai-agents", "openai_agents")

from .integrations.openai_agents.session import UrsulaSession
from .integrations.openai_agents.tracing import UrsulaTracingProcessor

__all__ = ["UrsulaSession", "UrsulaTracingProcessor"]
