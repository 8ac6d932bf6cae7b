// Reads the snapshots of a stream, and the states that folds of the server compute.

import { UrsulaError, foreign, ignoring, malformed } from "../transport/errors.js"
import type { Answer } from "../transport/http.js"
import { parseObject } from "../transport/json.js"
import type { Place } from "../transport/position.js"
import type { Source } from "../transport/sources.js"
import { content } from "./events.js"
import type { Snapshot } from "./events.js"

/** The server may have to fold before it answers with a state. */
const FOLD_MS = 2000

/** A snapshot that a stream has. */
export interface StoredSnapshot<S> extends Snapshot<S> {
  /** Identifies the content, for `ifMatch`. */
  etag: string
}

/** A snapshot without its content. */
export interface SnapshotInfo {
  /** The snapshot contains everything before this offset. */
  offset: string
  /** When it was uploaded, if the server knows. */
  time: Date | undefined
  type: string
  bytes: number
  etag: string
}

export interface FoldedOptions {
  /** Also returns the state of a fold that has stopped or lacks trimmed messages, instead of the error `state_incomplete`. */
  partial?: boolean
  /** Ends the operation with the reason of this signal. */
  signal?: AbortSignal
}

/** What a fold of the server has computed from the messages before `next`. */
export interface FoldedState<S> extends Snapshot<S> {
  /** The text of a built-in fold, or the digest of a module. Absent if another version computed the state. */
  version: string | undefined
  /** With `partial`: why the state is not that of the whole stream: the fold stopped before the tail, or it has a `start`. */
  problem: string | undefined
  /** The position where an incomplete state begins, because earlier messages were trimmed. Absent if it is complete. */
  start: string | undefined
  /** How many messages the fold has refused and skipped. */
  skipped: number
}

/** The newest snapshot, or the newest at or before a place. */
export async function readSnapshot<S>(
  source: Source,
  before?: Place,
  signal?: AbortSignal,
): Promise<StoredSnapshot<S> | undefined> {
  const query = !before ? "" : "at" in before ? `?at=${before.at}` : `?before=${encodeURIComponent(before.offset)}`
  const answer = await source.http.send(`${source.path}/snapshot${query}`, { signal }).catch(ignoring("snapshot_not_found"))
  return answer && { ...snapshotOf<S>(source, answer, "stream-snapshot-offset"), etag: answer.headers.get("etag") ?? "" }
}

/** All snapshots, the oldest first. */
export async function listSnapshots({ http, path }: Source, signal?: AbortSignal): Promise<SnapshotInfo[]> {
  const { snapshots } = parseObject((await http.send(`${path}/snapshot?list`, { signal })).body)
  if (!Array.isArray(snapshots)) throw malformed("no list of snapshots")
  return snapshots.map(({ offset, time, content_type: type, bytes, etag }) => ({
    offset,
    time: time ? new Date(time) : undefined,
    type,
    bytes,
    etag,
  }))
}

export async function readState<S>(source: Source, { partial, signal }: FoldedOptions): Promise<FoldedState<S> | undefined> {
  try {
    const answer = await source.http.send(`/__ds/state${source.path}${partial ? "?partial=true" : ""}`, { signal, extraMs: FOLD_MS })
    const header = (name: string) => answer.headers.get(`stream-fold-${name}`) ?? undefined
    const [version, problem, start] = ["version", "error", "start"].map(header)
    const skipped = Number(header("skipped") ?? 0)
    return { ...snapshotOf<S>(source, answer, "stream-next-offset"), version, problem, start, skipped }
  } catch (error) {
    // Servers without folds answer 501.
    if (error instanceof UrsulaError && (error.code === "state_not_found" || error.status === 501)) return undefined
    throw error
  }
}

function snapshotOf<S>({ http, bigInts }: Source, { status, headers, body }: Answer, offsetHeader: string): Snapshot<S> {
  const type = headers.get("content-type") ?? ""
  const offset = headers.get(offsetHeader)
  if (offset === null) throw foreign(status, headers)
  const data = content(type, body, bigInts ?? http.options.bigInts) as S
  return { kind: "snapshot", data, type, offset, next: offset, time: undefined }
}
