"""A session store for the Claude Agent SDK: `ClaudeAgentOptions(session_store=UrsulaSessionStore(url))`.

See docs/reference/claude-agent-sdk.md. `ursula-client/claude` stores the same format from TypeScript.
"""

from .integrations import runs

try:
    import claude_agent_sdk  # noqa: F401
except ImportError as error:
    raise runs.missing("claude-agent-sdk", "claude") from error

from .integrations.claude.store import UrsulaSessionStore

__all__ = ["UrsulaSessionStore"]
