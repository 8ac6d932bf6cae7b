// What programs import from `ursula-client/ag-ui`. docs/guides/ag-ui.md is the reference.

export { UrsulaAgent } from "./ag-ui/agent.js"
export type { UrsulaAgentOptions } from "./ag-ui/agent.js"
export type { ThreadState } from "./ag-ui/thread.js"
