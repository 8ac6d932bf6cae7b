// Lists of streams with their details: by name, by their last append, or as folders.

import type { Ursula } from "../client.js"
import type { RequestOptions } from "../stream.js"
import type { Requests } from "../transport/http.js"
import { query, sourceFor } from "../transport/sources.js"
import { filterQuery } from "./filter.js"
import type { Conditions } from "./filter.js"
import { Content } from "./iterable.js"
import { pages } from "./pages.js"
import { checkCount, timeOf } from "./requests.js"

export interface StreamsOptions extends RequestOptions {
  /** Only streams whose names begin with this text. */
  prefix?: string
  /** `"name"` by default. `"recent"` begins with the stream that has the latest append. */
  order?: "name" | "recent"
  /** Only streams whose attributes fulfil these conditions. */
  where?: Conditions
  /** Only streams that have this text, or all of these, in their name or attributes. */
  contains?: string | readonly string[]
  /** `contains` does not tell upper from lower case. */
  ignoreCase?: boolean
  /** Only streams whose last append is of this time or later. */
  at?: string | Date
  /** Only streams whose last append is before this time. */
  until?: string | Date
  /** The most streams to return. */
  limit?: number
  /** Gets the `from` at which a reader of many streams continues this list without a gap. */
  onPosition?: (position: string) => void
}

/** A stream in a list. `A` is the type of its attributes. */
export interface StreamDetails<A = Record<string, unknown>> {
  name: string
  type: string
  /** The size of what can be read, with what a fork has inherited. */
  bytes: number
  /** The end of the stream. */
  next: string
  isClosed: boolean
  /** Where a trimmed stream begins. */
  earliest: string | undefined
  /** When the stream was created, if the server knows. */
  createdAt: Date | undefined
  /** The time of the last append with content, or else of the creation. */
  appendedAt: Date | undefined
  /** The path of the source of a fork, if the token may read that. */
  forkedFrom: string | undefined
  /** Where the own messages of a fork begin. */
  forkOffset: string | undefined
  attributes: A
  /** The number of pending timers. */
  timers: number
}

/** What lies directly below a prefix. */
export interface Folder<A = Record<string, unknown>> {
  /** Prefixes that end with `/`, such as `runs/2030/`. */
  folders: string[]
  streams: StreamDetails<A>[]
}

const PAGE_MAX = 1000

/** Streams with their details, each once: an array if you await it, or one after the other. */
export function streams<A = Record<string, unknown>>(client: Ursula, options: StreamsOptions = {}): Content<StreamDetails<A>> {
  const { http } = sourceFor(client, "client")
  return new Content(options.signal, (signal) => list<A>(http, { ...options, signal }))
}

/** The folders and the streams directly below `prefix`, each in the order of their names. */
export async function folders<A = Record<string, unknown>>(
  client: Ursula,
  prefix = "",
  { signal }: RequestOptions = {},
): Promise<Folder<A>> {
  const found: Folder<A> = { folders: [], streams: [] }
  for await (const page of pages(sourceFor(client, "client").http, "?list&delimiter=/&", prefix, signal)) {
    found.folders.push(...(page.folders ?? []))
    found.streams.push(...page.streams.map(detailsOf<A>))
  }
  return found
}

async function* list<A>(http: Requests, options: StreamsOptions): AsyncGenerator<StreamDetails<A>, void> {
  const { prefix = "", order = "name", limit = Infinity, signal } = options
  checkCount("limit", limit, 0)
  const times = { at: timeOf("at", options.at), until: timeOf("until", options.until) }
  const path = `?list&${query({ order, ...times, limit: Math.min(limit, PAGE_MAX) })}${filterQuery(options)}&`
  if (limit === 0) return
  // A stream that gets an append between two pages comes at the end, also if an earlier page had it.
  const returned = new Set<string>()
  let left = limit
  for await (const page of pages(http, path, prefix, signal)) {
    if (page.position !== undefined) options.onPosition?.(page.position)

    for (const entry of page.streams) {
      if (entry.maybe_repeated && returned.has(entry.name)) continue
      if (order === "recent") returned.add(entry.name)
      yield detailsOf<A>(entry)
      left -= 1
      if (left === 0) return
    }
  }
}

function detailsOf<A>(entry: any): StreamDetails<A> {
  const { name, content_type: type, bytes, tail: next, closed, earliest, attributes, timers = 0 } = entry
  const [createdAt, appendedAt] = [entry.created_at, entry.appended_at].map((time) => (time ? new Date(time) : undefined))
  const history = { createdAt, appendedAt, forkedFrom: entry.forked_from, forkOffset: entry.fork_offset }
  return { name, type, bytes, next, isClosed: closed === true, earliest, ...history, attributes, timers }
}
