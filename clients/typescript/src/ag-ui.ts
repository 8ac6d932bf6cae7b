// What programs import from `ursula-client/ag-ui`. See docs/reference/ag-ui.md.

export { UrsulaAgent } from "./integrations/ag-ui/agent.js"
export type { UrsulaAgentOptions } from "./integrations/ag-ui/agent.js"
export type { ThreadState } from "./integrations/ag-ui/thread.js"
