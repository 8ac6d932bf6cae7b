// What programs import from `ursula-client/ag-ui`. See docs/reference/ag-ui.md.

export { UrsulaAgent } from "./ag-ui/agent.js"
export type { UrsulaAgentOptions } from "./ag-ui/agent.js"
export type { ThreadState } from "./ag-ui/thread.js"
