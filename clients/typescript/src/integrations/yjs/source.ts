// Finds the quickest complete way to read a document: the state of the fold `yjs`, a snapshot and what follows, or all messages.

import type { Snapshot } from "../../read/events.js"
import { ignoring } from "../../transport/errors.js"
import { START } from "../../transport/position.js"
import { incomplete, isDocument } from "./messages.js"
import type { DocumentStream, Stored } from "./messages.js"

export const SNAPSHOT_TYPE = "application/x-yjs-update"
/** The type of a snapshot that still has deleted content, which the saved versions of Yjs need. */
export const SNAPSHOT_TYPE_WITH_VERSIONS = `${SNAPSHOT_TYPE}; gc=false`
/** Marks the content type of snapshots that a fold of the server has published. Checkpoints of clients have a name in quotes. */
const SERVER_MARK = /;\s*fold=[0-9a-f]{32}\s*(;|$)/

/**
 * Everything that is stored, without a gap.
 * @param needsVersions whether deleted content is wanted, which folds and most snapshots leave out
 */
export async function readAll(stream: DocumentStream, needsVersions: boolean, signal: AbortSignal): Promise<Stored[]> {
  const state = needsVersions ? undefined : await foldedState(stream, signal)
  if (state) return [state]
  const snapshot = await stream.snapshot(undefined, { signal })
  const isUsable = snapshot && isDocument(snapshot) && (!needsVersions || hasVersions(snapshot))
  if (!isUsable) return readFromStart(stream, signal)
  const events = await readAfter(stream, snapshot.next, signal)
  return events[0]?.kind === "snapshot" ? events : [snapshot, ...events]
}

/** All messages, or the snapshot that replaces the trimmed ones. @throws if there is none */
export async function readFromStart(stream: DocumentStream, signal: AbortSignal): Promise<Stored[]> {
  const events = await readAfter(stream, "start", signal)
  const [first] = events
  // Without a message, nothing marks a gap. A read from the first offset refuses one.
  if (!first) return readAfter(stream, START, signal)
  if (first.kind === "data" && first.afterTrim) throw incomplete()
  return events
}

/** The messages after an offset. If some of them are gone, the result begins with the snapshot that replaces them. */
export async function readAfter(stream: DocumentStream, from: string, signal: AbortSignal): Promise<Stored[]> {
  const events = await stream.read({ from, snapshots: true, signal })
  const snapshot = events.findLastIndex(({ kind }) => kind === "snapshot")
  return snapshot > 0 ? events.slice(snapshot) : events
}

/** The document up to the tail, if the server folds it and publishes its snapshots. */
export async function foldedState(stream: DocumentStream, signal: AbortSignal): Promise<Stored | undefined> {
  const state = await stream.folded({ signal }).catch(ignoring("fold_failed", "state_incomplete"))
  if (state?.version !== "yjs") return undefined
  // A fold neither continues from the snapshot of an editor nor replaces it.
  const type = await stream.snapshotType({ signal })
  return type === undefined || SERVER_MARK.test(type) ? state : undefined
}

export function hasVersions({ type }: Snapshot<Uint8Array>): boolean {
  return type === SNAPSHOT_TYPE_WITH_VERSIONS
}
