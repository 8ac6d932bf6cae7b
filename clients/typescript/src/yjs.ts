// What programs import from `ursula-client/yjs`.

export type { YjsConnection, YjsEvents } from "./integrations/yjs/emitter.js"
export { readHistory } from "./integrations/yjs/history.js"
export type { HistoryOptions, Version, YjsHistory } from "./integrations/yjs/history.js"
export { YjsProvider } from "./integrations/yjs/provider.js"
export type { YjsOptions, YjsStatus } from "./integrations/yjs/provider.js"
