// Tells the snapshots of a chat from those of a fold whose prefix covers the chat.

import type { UIMessage } from "ai"

import type { Snapshot } from "../../read/events.js"
import type { Status } from "../runs.js"

const FOLD_MARK = /;\s*fold=[0-9a-f]{32}\s*(;|$)/

/** Whether the server has published a snapshot, as the state of a fold. It has no messages. */
export function isOfFold({ type }: Snapshot<unknown>): boolean {
  return FOLD_MARK.test(type)
}

/** The snapshot of a chat between two turns. */
export interface Saved {
  messages: UIMessage[]
  turn?: string
  status?: Status
}
