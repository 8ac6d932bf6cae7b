// Finds the history of a fork whose beginning was trimmed. A fork inherits no snapshot, so only its source has that history.

import type { Ursula } from "../../client.js"
import type { Snapshot } from "../../read/events.js"
import type { Stream } from "../../stream.js"
import { isOneOf } from "../../transport/errors.js"
import type { Http } from "../../transport/http.js"
import { START } from "../../transport/position.js"
import { sources } from "../../transport/sources.js"
import { streamOf } from "../runs.js"
import { isOfFold } from "./snapshots.js"
import type { Saved } from "./snapshots.js"

/** How many sources a search follows through forks of forks. */
const SOURCES_MAX = 16
const UNREADABLE = ["stream_not_found", "stream_gone", "offset_gone", "forbidden"]

/**
 * The snapshot that a fork begins with, or `lost` if it cannot be had. Nothing if the stream is no such fork.
 * @param first the id of the first question that the fork has itself
 */
export async function inherited(
  client: Ursula,
  fork: Stream<any, Saved>,
  first: string | undefined,
  signal?: AbortSignal,
): Promise<Snapshot<Saved> | "lost" | undefined> {
  let info = await fork.info({ signal })
  const { earliest = START } = info
  let until = info.forkOffset
  if (until === undefined || earliest === START || earliest > until) return undefined
  // The source did not have the trimmed messages either.
  const empty: Snapshot<Saved> = {
    kind: "snapshot",
    data: { messages: [] },
    type: "application/json",
    offset: earliest,
    next: earliest,
    time: undefined,
  }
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
      if (snapshot && !isOfFold(snapshot)) return snapshot.next >= earliest ? snapshot : empty
      // A later snapshot has replaced the one of that time, if there was one. It shows where the chat began.
      const later = await source.snapshot(undefined, { signal })
      if (later && !isOfFold(later)) return first !== undefined && later.data?.messages?.[0]?.id === first ? empty : "lost"
      if (info.forkOffset === undefined || earliest > info.forkOffset) return empty
      if (info.forkOffset < until) until = info.forkOffset
    }
  } catch (error) {
    if (!isOneOf(error, UNREADABLE)) throw error
  }
  return "lost"
}
