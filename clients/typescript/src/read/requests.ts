// What the requests of readers, lists and searches share: their arguments, and the proof that the server has understood them.

import { malformed } from "../transport/errors.js"
import type { Requests } from "../transport/http.js"
import { START, end, place } from "../transport/position.js"
import type { Position } from "../transport/position.js"
import { Lines } from "./lines.js"

/** The greatest `last` of a request, and the greatest `limit` of a search. */
export const COUNT_MAX = 100_000

export function checkCount(name: string, count: number, least: number): void {
  if (count >= least && Math.floor(count) === count) return
  throw new RangeError(`\`${name}\` is a whole number from ${least}, not ${count}`)
}

/** An end as the server takes it: an offset, or a time in milliseconds. Nothing for the tail. */
export function boundOf(position: Position | undefined): string | number | undefined {
  if (position === undefined || position === "now") return undefined
  const bound = end(position)
  if ("at" in bound) return bound.at
  return bound.offset === "-1" ? START : bound.offset
}

/** A time in milliseconds. */
export function timeOf(name: string, time: string | Date | undefined): number | undefined {
  if (time === undefined) return undefined
  const found = place(time)
  if ("at" in found) return found.at
  throw new RangeError(`\`${name}\` is a time, not ${JSON.stringify(time)}`)
}

/** Whether another request may find more. */
export function hasMore({ headers }: { headers: Headers }): boolean {
  if (!headers.has("stream-has-more")) throw malformed("no Stream-Has-More")
  return headers.get("stream-has-more") === "true"
}

export function linesOf(body: Uint8Array): string[] {
  return new Lines().push(body)
}

/** A client that adds parameters to each request for messages. */
export function adding(http: Requests, parameters: string): Requests {
  if (!parameters) return http
  return {
    options: http.options,
    policy: http.policy,
    streaming: http.streaming,
    send: http.send.bind(http),
    attempt: http.attempt.bind(http),
    retries: http.retries.bind(http),
    forget: http.forget.bind(http),
    // A page with a filter can take long.
    open: (path, request, connection) => http.open(path + parameters, { ...request, isHedged: request.isLive ?? false }, connection),
  }
}
