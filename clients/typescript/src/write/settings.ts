// The settings of streams, and their headers.

import { defined } from "../transport/content.js"
import { toJson } from "../transport/json.js"

/** The settings with which a stream is created. They have no effect on a stream that exists. */
export interface StreamOptions {
  /** The media type: `application/json` by default. Streams of `text/...` contain strings, all others bytes. */
  type?: string
  /** The stream expires after this time without a read or an append. `"none"` overrides the default of its bucket. */
  ttlSeconds?: number | "none"
  /** The stream expires at this time. */
  expiresAt?: Date
  /** Older messages are trimmed. */
  maxAgeSeconds?: number
  /** What exceeds this size is trimmed, oldest messages first. */
  maxBytes?: number
  /** How many snapshots the stream keeps: 1 to 100, one by default. */
  maxSnapshots?: number
  /** What is older than the oldest of these snapshots is trimmed. */
  trimsAtSnapshot?: boolean
  /** The fold of the bucket with which the server computes the state of the stream. */
  fold?: string
  /** The first attributes: a JSON object, such as a title and a user. `ursula-client/find` reads and changes them. */
  attributes?: object
}

/** What the server says about a stream. Settings that are not set are absent. */
export interface StreamInfo extends Omit<StreamOptions, "attributes"> {
  type: string
  ttlSeconds?: number
  /** The end of the stream. */
  next: string
  isClosed: boolean
  /** Where a trimmed stream begins. */
  earliest: string | undefined
  /** The offset of the newest snapshot. */
  snapshot: string | undefined
  /** When the stream was created, if the server knows. */
  createdAt?: Date
  /** The time of the last append with content, or else of the creation. */
  appendedAt?: Date
  /** The path of the source of a fork, if the token may read that. */
  forkedFrom?: string
  /** Where the own messages of a fork begin. */
  forkOffset?: string
}

const NUMBERS = {
  ttlSeconds: "stream-ttl",
  maxAgeSeconds: "stream-retention-max-age",
  maxBytes: "stream-retention-max-bytes",
  maxSnapshots: "stream-retention-max-snapshots",
} as const

const TIMES = { expiresAt: "stream-expires-at", createdAt: "stream-created-at", appendedAt: "stream-appended-at" } as const
const TEXTS = { fold: "stream-fold", forkedFrom: "stream-source", forkOffset: "stream-source-offset" } as const

/** The headers that create a stream. */
export function streamHeaders(options: StreamOptions & { closed?: boolean }, bigInts?: boolean): Record<string, string> {
  return defined({
    "content-type": options.type,
    ...Object.fromEntries(entries(NUMBERS).map(([name, header]) => [header, options[name]])),
    "stream-expires-at": options.expiresAt?.toISOString(),
    "stream-retention-snapshot": options.trimsAtSnapshot || undefined,
    "stream-closed": options.closed || undefined,
    "stream-fold": options.fold,
    "stream-attributes": options.attributes && toAscii(toJson(options.attributes, bigInts)),
  })
}

/** JSON that a header can contain. */
function toAscii(json: string): string {
  return json.replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`)
}

export function streamInfo(headers: Headers, next: string): StreamInfo {
  const get = (name: string) => headers.get(name) ?? undefined
  const info: StreamInfo = {
    type: get("content-type") ?? "",
    next,
    isClosed: headers.has("stream-closed"),
    earliest: get("stream-earliest-offset"),
    snapshot: get("stream-snapshot-offset"),
  }
  for (const [name, header] of entries(NUMBERS)) if (get(header)) info[name] = Number(get(header))
  for (const [name, header] of entries(TIMES)) if (get(header)) info[name] = new Date(get(header)!)
  for (const [name, header] of entries(TEXTS)) if (get(header)) info[name] = get(header)
  if (get("stream-retention-snapshot") === "true") info.trimsAtSnapshot = true
  return info
}

export function entries<O extends object>(object: O): [keyof O, O[keyof O]][] {
  return Object.entries(object) as [keyof O, O[keyof O]][]
}
