// Reads a chat that has no checkpoint: a new one, or one that 0.5.0 has stored. That release published all messages as a
// snapshot, up to which programs may have trimmed. A fork inherits no snapshot, so only its source has that history.

import type { UIMessage } from "ai"

import type { Ursula } from "../../client.js"
import type { Snapshot } from "../../read/events.js"
import { isOneOf } from "../../transport/errors.js"
import type { Http } from "../../transport/http.js"
import { START } from "../../transport/position.js"
import { sources } from "../../transport/sources.js"
import type { StreamInfo } from "../../write/settings.js"
import { streamOf } from "../runs.js"
import type { Status } from "../runs.js"
import { NO_EARLIER } from "./history.js"
import type { Log, OnEvent } from "./log.js"

/** How many sources a search follows through forks of forks. */
const SOURCES_MAX = 16
const UNREADABLE = ["stream_not_found", "stream_gone", "offset_gone", "forbidden"]
const FOLD_MARK = /;\s*fold=[0-9a-f]{32}\s*(;|$)/
const LOST = "they were trimmed, and the snapshot of its source cannot be read. Clear the chat to use it."

/** The snapshot of a chat between two turns. */
interface Saved {
  messages: UIMessage[]
  turn?: string
  status?: Status
}

/** Fills an empty log. Returns whether that has needed the source of a fork. */
export async function readWithoutCheckpoint(
  client: Ursula,
  log: Log,
  info: StreamInfo,
  { signal, onEvent }: { signal?: AbortSignal; onEvent?: OnEvent },
): Promise<boolean> {
  const { stream } = log
  const { earliest = START } = info

  const own = info.snapshot === undefined ? undefined : await stream.snapshot(undefined, { signal })
  if (own && !isOfFold(own)) {
    restore(log, own as Snapshot<Saved>)
    await log.catchUp(signal, onEvent)
    return false
  }

  let isCut = earliest !== START
  if (isCut) log.next = earliest
  await log.catchUp(signal, (event) => {
    isCut &&= (event.data as { type?: unknown } | null)?.type !== "chat-clear"
    onEvent?.(event, log)
  })

  const { forkOffset } = info
  if (!isCut || forkOffset === undefined || earliest > forkOffset) return false

  const start = await inherited(client, info, log.messages[0]?.id, signal)
  if (start === "lost") throw new Error(`The fork ${stream.name} lacks its earlier messages: ${LOST}`)

  if (start) {
    restore(log, start)
    await log.catchUp(signal, onEvent)
  }
  return true
}

function restore(log: Log, { data, next }: Snapshot<Saved>): void {
  if (!Array.isArray(data?.messages)) throw new TypeError(`the snapshot of ${log.stream.name} is not that of a chat`)
  log.restore({ messages: data.messages, earlier: NO_EARLIER, turn: data.turn, status: data.status, next })
}

/** Whether the server has published a snapshot, as the state of a fold. It has no messages. */
function isOfFold({ type }: Snapshot<unknown>): boolean {
  return FOLD_MARK.test(type)
}

/**
 * The snapshot that a trimmed fork begins with, or `lost` if it cannot be had. Nothing if its source did not have the
 * trimmed messages either.
 * @param first the id of the first question that the fork has itself
 */
async function inherited(
  client: Ursula,
  info: StreamInfo,
  first: string | undefined,
  signal?: AbortSignal,
): Promise<Snapshot<Saved> | "lost" | undefined> {
  const { earliest = START } = info
  let until = info.forkOffset!

  const http = sources.get(client)!.http as Http
  const bucket = `${(await http.paths()).bucket}/`
  try {
    for (let step = 0; step < SOURCES_MAX; step++) {
      if (!info.forkedFrom?.startsWith(bucket)) break
      const source = streamOf<unknown, Saved>(client, decodeURIComponent(info.forkedFrom.slice(bucket.length)))
      const forkedAt = Number(info.createdAt)
      info = await source.info({ signal })
      // Another stream has taken the name.
      if (Number(info.createdAt) > forkedAt) break
      const snapshot = await source.snapshot(until, { signal })
      if (snapshot && !isOfFold(snapshot)) return snapshot.next >= earliest ? snapshot : undefined
      // A later snapshot has replaced the one of that time, if there was one. It shows where the chat began.
      const later = await source.snapshot(undefined, { signal })
      if (later && !isOfFold(later)) return first !== undefined && later.data?.messages?.[0]?.id === first ? undefined : "lost"
      if (info.forkOffset === undefined || earliest > info.forkOffset) return undefined
      if (info.forkOffset < until) until = info.forkOffset
    }
  } catch (error) {
    if (!isOneOf(error, UNREADABLE)) throw error
  }
  return "lost"
}
