// Reads and changes the settings of a bucket, and reads its usage.

import { defined } from "../transport/content.js"
import { malformed } from "../transport/errors.js"
import type { Answer, Http } from "../transport/http.js"
import { parseObject } from "../transport/json.js"
import { checkApplied } from "../transport/redirects.js"
import { entries } from "../write/settings.js"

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

/** What a bucket uses. Streams and bytes are exact, and count as for its quotas. The traffic is some seconds behind. */
export interface BucketUsage {
  streams: number
  bytes: number
  requests: number
  receivedBytes: number
  sentBytes: number
  /** When those three totals began; `undefined` before the first request. */
  trafficSince: Date | undefined
}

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

export async function bucketSettings(http: Http): Promise<BucketSettings> {
  return settingsIn(await http.send("", { isBucket: true }))
}

export async function bucketUsage(http: Http): Promise<BucketUsage> {
  const { body } = await http.send("?usage=true", { isBucket: true })
  const { usage } = parseObject(body)
  if (!usage) throw malformed("no usage of a bucket")

  const { streams, bytes, requests, received_bytes: receivedBytes, sent_bytes: sentBytes, traffic_since: since } = usage
  return { streams, bytes, requests, receivedBytes, sentBytes, trafficSince: since && new Date(since) }
}

export async function configureBucket(http: Http, method: "PUT" | "PATCH", options: BucketOptions): Promise<BucketSettings> {
  const answer = await http.send("", { method, headers: bucketHeaders(options), isBucket: true })
  checkApplied(answer.headers)
  return settingsIn(answer)
}

function bucketHeaders(options: BucketOptions): Record<string, string> {
  const numbers = entries(BUCKET_NUMBERS).map(([name, field]) => [
    `bucket-${field.replaceAll("_", "-")}`,
    options[name] === null ? "none" : options[name],
  ])
  return defined({ "bucket-ack": options.ack, "bucket-public": options.public, ...Object.fromEntries(numbers) })
}

/** From the body, because browsers show a page only some of the headers. */
function settingsIn({ body }: Answer): BucketSettings {
  const json = parseObject(body)
  if (typeof json.bucket !== "string") throw malformed("no settings of a bucket")

  const settings: BucketSettings = { name: json.bucket, ack: json.ack, public: json.public === true }
  for (const [name, field] of entries(BUCKET_NUMBERS)) if (field in json) settings[name] = json[field]
  return settings
}
