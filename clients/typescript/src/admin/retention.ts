// Requests that change the lifetime and the retention of existing streams.

import { pages } from "../read/pages.js"
import { malformed, withOutcome } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import { parseObject } from "../transport/json.js"
import { query } from "../transport/sources.js"
import { entries } from "../write/settings.js"
import { earlierAppends } from "../write/unstored.js"

/** Some streams, and their new limits. `null` removes a limit, and those that are left out stay. */
export type RetentionChange = (
  | { stream: string; prefix?: never; all?: never }
  | { prefix: string; stream?: never; all?: never }
  | { all: true; stream?: never; prefix?: never }
) & {
  /** Accepts a `prefix` that does not end with a slash: `user/1` then also changes `user/10`. */
  openEnded?: boolean
  ttlSeconds?: number | "none" | null
  expiresAt?: Date | null
  maxAgeSeconds?: number | null
  maxBytes?: number | null
  /** Permits limits that are stricter than those of a stream, and so can remove data at once. */
  confirm?: boolean
  /** Goes on if the state of a stream's fold cannot be saved, and so becomes incomplete. */
  loseState?: boolean
  /** Ends the call. A repeated call changes the rest. */
  signal?: AbortSignal
}

/** A stream that a change would alter. */
export interface ChangedStream {
  name: string
  /** Whether anything of it can go sooner than before, so that the change needs `confirm`. */
  stricter: boolean
  /** Whether it would expire within a minute. */
  expires: boolean
  removedBytes: number
}

const LIMITS = { ttlSeconds: "ttl", maxAgeSeconds: "max-age", maxBytes: "max-bytes" } as const

export async function changeRetention(http: Http, change: RetentionChange): Promise<number> {
  const { stream, prefix = "", signal } = change
  const path = pathOf(change)
  await earlierAppends(http, (name) => (stream ? name === stream : name.startsWith(prefix)))

  let changed = 0
  let after: string | undefined
  do {
    const sent = http.send(path + query({ after }), { method: "POST", signal })
    const page = parseObject((await (changed ? sent.catch(withOutcome(true)) : sent)).body)
    if (typeof page.streams !== "number" || (after && page.next === after)) throw malformed("no change of streams")

    changed += page.streams
    after = page.next
  } while (after)
  return changed
}

export async function* previewRetention(http: Http, change: RetentionChange, signal?: AbortSignal): AsyncGenerator<ChangedStream> {
  for await (const page of pages(http, pathOf(change), undefined, signal)) {
    for (const { name, stricter, expires, removed_bytes: removedBytes } of page.streams) yield { name, stricter, expires, removedBytes }
  }
}

/** The server refuses every selection that is unclear. */
function pathOf({ stream, prefix, all, openEnded, expiresAt, confirm, loseState, ...rest }: RetentionChange): string {
  // It may be meant to change less.
  const other = Object.keys(rest).find((name) => !(name in LIMITS) && name !== "signal")
  if (other) throw new TypeError(`a change of the retention has no option \`${other}\``)

  const limits = Object.fromEntries(entries(LIMITS).map(([name, parameter]) => [parameter, rest[name] === null ? "none" : rest[name]]))
  const flags = { "open-ended": openEnded, "lose-state": loseState, confirm }
  const end = expiresAt === null ? "none" : expiresAt?.toISOString()
  return `/__ds/retention?${query({ stream, prefix, all, "expires-at": end, ...limits, ...flags })}&`
}
