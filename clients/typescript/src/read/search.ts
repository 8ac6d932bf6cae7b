// Searches the messages that many streams have now.

import type { Ursula } from "../client.js"
import type { RequestOptions } from "../stream.js"
import { UrsulaError, malformed } from "../transport/errors.js"
import type { Requests } from "../transport/http.js"
import { query, sourceFor } from "../transport/sources.js"
import { message, recordOf } from "./events.js"
import type { Message, RecordJson } from "./events.js"
import { filterQuery, havingQuery } from "./filter.js"
import type { Conditions, Filter } from "./filter.js"
import { Content } from "./iterable.js"
import { COUNT_MAX, checkCount, hasMore, linesOf, timeOf } from "./requests.js"

export interface SearchOptions extends Filter, RequestOptions {
  /** Only streams whose names begin with this text. */
  prefix?: string
  /** Only streams whose attributes fulfil these conditions. */
  having?: Conditions
  /** Where `contains` looks across messages: `"deltas"` of known formats by default, a pointer such as `"/text"`, or `"none"`. */
  join?: string
  /** Only messages of this time or later. */
  at?: string | Date
  /** Only messages before this time. */
  until?: string | Date
  /** Only so many matches of each stream, the newest first. 1 finds the streams that have a match. */
  last?: number
  /** The most matches to return. */
  limit?: number
}

/** A message that a search has found. */
export interface Match<T> extends Message<T> {
  /** The name of the stream. */
  stream: string
  /** Of a match in a streamed text: its delta with those around it. */
  joined?: string
}

interface Line extends RecordJson {
  joined?: string
  maybe_repeated?: boolean
  error?: string
}

/** The messages that match, from the stream with the latest append on: an array if you await it, or one after the other. */
export function search<T = unknown>(client: Ursula, options: SearchOptions): Content<Match<T>> {
  const { http } = sourceFor(client, "client")
  return new Content(options.signal, (signal) => matches<T>(http, { ...options, signal }))
}

/** @param pageMax the most matches of one response */
export async function* matches<T>(http: Requests, options: SearchOptions, pageMax = COUNT_MAX): AsyncGenerator<Match<T>, void> {
  const { prefix, join, last, limit = Infinity, signal } = options
  const filter = filterQuery(options)
  if (!filter) throw new TypeError("a search needs `where` or `contains`")
  checkCount("limit", limit, 0)
  if (last !== undefined) checkCount("last", last, 1)
  const question = { prefix, join, last, at: timeOf("at", options.at), until: timeOf("until", options.until) }
  // A stream that gets an append between two pages is searched at the end, also if an earlier page had it.
  const searched = new Set<string>()
  let after: string | undefined
  let damage: UrsulaError | undefined
  for (let left = limit; left > 0; ) {
    const path = `?${query({ ...question, limit: Math.min(left, pageMax, COUNT_MAX), after })}${filter}${havingQuery(options.having)}`
    const answer = await http.send(path, { signal, isBucket: true, isHedged: false })
    const isLast = !hasMore(answer)
    for (const json of linesOf(answer.body)) {
      const line: Line = recordOf(json, http.options.bigInts)
      const { stream, joined, error } = line
      if (stream === undefined) throw malformed("a match without a stream")
      if (!line.maybe_repeated) searched.add(stream)
      else if (searched.has(stream)) continue
      if (error) {
        damage ??= new UrsulaError(error, `${JSON.stringify(stream)} cannot be read from ${line.offset} to ${line.next}: ${error}`)
        continue
      }
      yield { ...message<T>(line), stream, ...(joined !== undefined && { joined }) }
      left -= 1
    }
    if (isLast) break
    const next = answer.headers.get("stream-next-page")
    if (next === null || next === after) throw malformed("a search that does not advance")
    after = next
  }

  if (damage) throw damage
}
