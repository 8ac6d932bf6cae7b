// The settings and the description of a subscription, and their JSON. Sends nothing.

import { malformed } from "../transport/errors.js"

/** The settings that can change while a subscription exists. */
export interface SubscriptionChanges {
  /** With `stream`, each stream has a lease of its own, so that several workers work at a time. */
  leases?: "subscription" | "stream"
  /** How long a silent worker keeps its lease: 1,000 to 600,000, and 30,000 by default. */
  leaseTtlMs?: number
  /** The JSON stream for messages that have failed `maxAttempts` times. `null` is none: they are retried for ever. */
  deadLetter?: string | null
  /** 1 to 1,000, and 5 by default. */
  maxAttempts?: number
  description?: string | null
  /** The URL that the server calls, instead of waking workers. */
  webhook?: string
  /** The header `Authorization` for the webhook, such as `Bearer TOKEN`. The server never shows it. `null` is none. */
  authorization?: string | null
  /** Whether a webhook lists only the streams with work: true by default. */
  pendingOnly?: boolean
}

/** The changes of `update`. */
export interface SubscriptionUpdate extends SubscriptionChanges {
  /** Resets `missed`, and the status `failed` that it causes. */
  clearMissed?: boolean
}

/** The settings of a new subscription. It needs `pattern`, `streams` or both. */
export interface SubscriptionOptions extends SubscriptionChanges {
  /** Links all streams that match, also later ones. `*` is one segment, `**` any number. */
  pattern?: string
  /** Links these streams, which need not exist. */
  streams?: readonly string[]
  /** The JSON stream that gets an event for each wake: `wakes` by default. */
  wakeStream?: string
  /** Whether the work includes what the streams hold already (`start`) or not (`now`). Required if they hold messages. */
  from?: "start" | "now"
  /** If the subscription exists with other values of the named settings, they are changed instead of being an error. */
  update?: boolean
}

/** What the server says about a subscription. */
export interface SubscriptionInfo {
  id: string
  type: "pull-wake" | "webhook"
  pattern: string | undefined
  wakeStream: string | undefined
  webhook: string | undefined
  from: "start" | "now"
  leases: "subscription" | "stream"
  leaseTtlMs: number
  deadLetter: string | undefined
  maxAttempts: number | undefined
  description: string | undefined
  status: string
  /** Why the status is `failed`. */
  failure: string | undefined
  /** How often work has expired or was trimmed before a worker handled it. The status is `failed` until `clearMissed`. */
  missed: number
  /** Streams with work. With `hasBacklog` there may be more. */
  pending: PendingStream[]
  hasBacklog: boolean
  backlog?: Backlog | undefined
  /** The number of streams whose next message has failed. */
  retryingStreams: number
  /** The number of dead letters that wait to be handled again. */
  replaying: number
  /** The reason of the stream with the most attempts. */
  retryReason?: string | undefined
  /** Absent if the gateway has not counted them. */
  deadLetters?: DeadLetters | undefined
}

/** The streams of a subscription that have unhandled messages, whether they wait, are leased or pause after a failure. */
export interface Backlog {
  streams: number
  /** The age of the oldest unhandled message. */
  ageSeconds: number
  /** Whether only a sample of the streams was counted. */
  isEstimate: boolean
}

/** The dead letters of a subscription that were not replayed. */
export interface DeadLetters {
  count: number
  /** Whether there may be more than were counted. */
  isPartial: boolean
  /** The newest one. */
  last: { stream: string; reason?: string } | undefined
}

export interface PendingStream {
  name: string
  /** Where its work begins. */
  offset: string
  holder: string | undefined
  /** The failed attempts on its next message. */
  attempts: number
  /** The end of its pause. */
  retryAt: Date | undefined
  /** Why the last attempt has failed. */
  reason?: string | undefined
}

type Body = Record<string, unknown> & { wake_stream?: string }

/** The body that creates a subscription. @throws TypeError */
export function creationOf(options: SubscriptionOptions): Body {
  const { pattern, streams, wakeStream, from, update: _update, ...changes } = options
  if (changes.authorization === null) delete changes.authorization
  if (changes.authorization !== undefined && !changes.webhook) throw new TypeError("`authorization` needs `webhook`")
  const settings = Object.entries(patchOf(changes)).filter(([, value]) => value !== null)
  if (pattern === undefined && streams === undefined) throw new TypeError("a subscription needs `pattern` or `streams`")
  if (changes.maxAttempts !== undefined && !changes.deadLetter) throw new TypeError("`maxAttempts` needs `deadLetter`")
  if (![undefined, "start", "now"].includes(from)) throw new RangeError(`\`from\` is "start" or "now", not ${from}`)
  // Programs create their subscription at each start, which must not end the pauses of failed messages.
  const body = { ...Object.fromEntries(settings), pattern, streams, from: from ?? "ask", keep_pauses: true }
  if (changes.webhook === undefined) return { ...body, type: "pull-wake", wake_stream: wakeStream ?? "wakes" }
  if (wakeStream !== undefined) throw new TypeError("a subscription has `webhook` or `wakeStream`, not both")
  return { ...body, type: "webhook", pending_only: changes.pendingOnly ?? true }
}

/** The patch that gives an existing subscription the named settings. The server compares those that cannot change. */
export function revisionOf(options: SubscriptionOptions, { type, wake_stream }: Body): Body {
  const { pattern = null, streams = null, from, wakeStream: _wakes, update: _update, ...changes } = options
  if (!changes.webhook) delete changes.authorization

  return { ...patchOf(changes), type, pattern, streams, from, wake_stream }
}

/** A JSON merge patch. @throws TypeError */
export function patchOf(changes: SubscriptionChanges): Record<string, unknown> {
  const { leases, leaseTtlMs, deadLetter, maxAttempts, description, webhook, authorization, pendingOnly, ...others } =
    changes
  for (const [name, value] of Object.entries(others)) {
    if (value === undefined) continue
    const isFixed = ["pattern", "streams", "wakeStream", "from"].includes(name)
    throw new TypeError(`\`${name}\` ${isFixed ? "cannot be changed in place" : "is no setting of a subscription"}`)
  }
  // JSON has `null` for `NaN`, which would reset the setting.
  for (const [name, value] of Object.entries({ leaseTtlMs, maxAttempts })) {
    if (value !== undefined && !Number.isInteger(value)) throw new TypeError(`\`${name}\` is no whole number: ${value}`)
  }
  const patch: Record<string, unknown> = { leases, lease_ttl_ms: leaseTtlMs, description, pending_only: pendingOnly }
  if (webhook !== undefined || authorization !== undefined) patch["webhook"] = { url: webhook, authorization }
  if (deadLetter === null) {
    if (maxAttempts !== undefined) throw new TypeError("`maxAttempts` needs `deadLetter`")
    patch["dead_letter"] = null
  } else if (deadLetter !== undefined || maxAttempts !== undefined) {
    patch["dead_letter"] = { stream: deadLetter, max_attempts: maxAttempts }
  }
  return patch
}

export function infoOf(json: any): SubscriptionInfo {
  if (typeof json.id !== "string") throw malformed("no description of a subscription")
  const pendingOf = (link: any): PendingStream => ({
    name: link.path,
    offset: link.acked_offset,
    holder: link.holder ?? json.holder,
    attempts: link.attempts ?? 0,
    retryAt: link.retry_at === undefined ? undefined : new Date(link.retry_at),
    reason: link.reason,
  })
  const { dead_letters: dead, backlog } = json

  return {
    id: json.id,
    type: json.type,
    pattern: json.pattern ?? undefined,
    wakeStream: json.wake_stream ?? undefined,
    webhook: json.webhook?.url,
    from: json.from ?? "now",
    leases: json.leases ?? "subscription",
    leaseTtlMs: json.lease_ttl_ms,
    deadLetter: json.dead_letter?.stream,
    maxAttempts: json.dead_letter?.max_attempts,
    description: json.description,
    status: json.status,
    failure: json.failure,
    missed: json.missed?.count ?? 0,
    pending: (json.streams ?? []).map(pendingOf),
    hasBacklog: json.has_backlog ?? false,
    backlog: backlog && { streams: backlog.streams, ageSeconds: backlog.age_seconds, isEstimate: backlog.is_estimate ?? false },
    retryingStreams: json.retrying_streams ?? 0,
    replaying: json.replaying ?? 0,
    retryReason: json.retry_reason,
    deadLetters: dead && { count: dead.count, isPartial: dead.is_partial ?? false, last: dead.last },
  }
}
