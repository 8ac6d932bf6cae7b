// What programs import from `ursula-client/yjs`.

export type { YjsConnection, YjsEvents } from "./yjs/emitter.js"
export { readHistory } from "./yjs/history.js"
export type { HistoryOptions, Version, YjsHistory } from "./yjs/history.js"
export { YjsProvider } from "./yjs/provider.js"
export type { YjsOptions, YjsStatus } from "./yjs/provider.js"
