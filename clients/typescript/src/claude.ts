// What programs import from `ursula-client/claude`: a session store for the Claude Agent SDK.
// See docs/reference/claude-agent-sdk.md. `ursula_client.claude` stores the same format from Python.

export { UrsulaSessionStore } from "./integrations/claude/store.js"
export type { SessionStoreOptions } from "./integrations/claude/store.js"
