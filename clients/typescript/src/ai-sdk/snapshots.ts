// Tells the snapshots of a chat from those of a fold whose prefix covers the chat.

import type { Snapshot } from "../events.js"

const FOLD_MARK = /;\s*fold=[0-9a-f]{32}\s*(;|$)/

/** Whether the server has published a snapshot, as the state of a fold. It has no messages. */
export function isOfFold({ type }: Snapshot<unknown>): boolean {
  return FOLD_MARK.test(type)
}
