// What programs import from `ursula-client/react`. See docs/reference/react.md.

export type { ConnectionState } from "./integrations/connection.js"
export { useEvents, useStreamState, useStreams, useUrsulaChat } from "./integrations/react/hooks.js"
export type { List, ListOptions } from "./integrations/react/list.js"
export type { Progress } from "./integrations/react/store.js"
export type { EventsOptions } from "./integrations/react/streams.js"
