// The settings of streams and buckets, and their headers.

import { UrsulaError } from "./errors.js"
import { toJson } from "./json.js"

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

/** The settings of a bucket. A quota of `null` is removed. */
export interface BucketOptions {
  /** When a change is acknowledged: at a majority of the replicas, or in the object store too. It cannot be changed later. */
  ack?: "quorum" | "offloaded"
  /** Whether everyone can read the streams without a token. */
  public?: boolean
  /** For how long deleted streams can be undeleted. `null` keeps none, and ends those that are kept. */
  keepDeletedSeconds?: number | null
  /** The `ttlSeconds` of new streams that name no lifetime, except forks. `null` removes it. */
  defaultTtlSeconds?: number | null
  maxStreams?: number | null
  maxBytes?: number | null
  maxRequestsPerSecond?: number | null
  maxBytesPerSecond?: number | null
  /** The live readers that each gateway serves at the same time. */
  maxReaders?: number | null
}

/** What the server says about a bucket. Numbers that are not set are absent. */
export interface BucketSettings extends Partial<Record<keyof typeof BUCKET_NUMBERS, number>> {
  name: string
  ack: "quorum" | "offloaded"
  public: boolean
}

const NUMBERS = {
  ttlSeconds: "stream-ttl",
  maxAgeSeconds: "stream-retention-max-age",
  maxBytes: "stream-retention-max-bytes",
  maxSnapshots: "stream-retention-max-snapshots",
} as const

const TIMES = { expiresAt: "stream-expires-at", createdAt: "stream-created-at", appendedAt: "stream-appended-at" } as const
const TEXTS = { fold: "stream-fold", forkedFrom: "stream-source", forkOffset: "stream-source-offset" } as const

/** The settings of a bucket that are numbers, with their names in JSON. Those of the headers follow from them. */
const BUCKET_NUMBERS = {
  keepDeletedSeconds: "keep_deleted",
  defaultTtlSeconds: "default_ttl",
  maxStreams: "max_streams",
  maxBytes: "max_bytes",
  maxRequestsPerSecond: "max_requests_per_second",
  maxBytesPerSecond: "max_bytes_per_second",
  maxReaders: "max_readers",
} as const

export const JSON_TYPE = "application/json"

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

export function bucketHeaders(options: BucketOptions): Record<string, string> {
  const numbers = entries(BUCKET_NUMBERS).map(([name, field]) => [
    `bucket-${field.replaceAll("_", "-")}`,
    options[name] === null ? "none" : options[name],
  ])
  return defined({ "bucket-ack": options.ack, "bucket-public": options.public, ...Object.fromEntries(numbers) })
}

/** From the body, because browsers show a page only some of the headers. */
export function bucketSettings(json: Record<string, any>): BucketSettings {
  const settings: BucketSettings = { name: json["bucket"], ack: json["ack"], public: json["public"] === true }
  for (const [name, field] of entries(BUCKET_NUMBERS)) if (field in json) settings[name] = json[field]
  return settings
}

/** Headers without those that have no value. */
export function defined(headers: Record<string, string | number | boolean | undefined>): Record<string, string> {
  const given = Object.entries(headers).filter(([, value]) => value !== undefined)
  return Object.fromEntries(given.map(([name, value]) => [name, String(value)]))
}

/** `fetch` reports an invalid header like a lost connection, which would be retried. */
export function headersOf(headers: Record<string, string> = {}): Headers {
  for (const [name, value] of Object.entries(headers)) {
    if (/[\0\r\n\u0100-\uffff]/.test(value.trim())) {
      throw new UrsulaError("invalid_header", `${JSON.stringify(value)} cannot be sent as ${name}: use ASCII on one line`)
    }
  }
  return new Headers(headers)
}

function entries<O extends object>(object: O): [keyof O, O[keyof O]][] {
  return Object.entries(object) as [keyof O, O[keyof O]][]
}
