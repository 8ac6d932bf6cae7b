// What a handler gets, and which messages it gets. Sends nothing.

import type { Message } from "../read/events.js"
import { isObject } from "../transport/json.js"
import type { StreamOptions } from "../write/settings.js"
import type { Timer } from "../write/timers.js"
import type { Writer } from "../write/writer.js"

/** A message with the name of its stream. */
export type Task<T = unknown> = Message<T> & { stream: string }

/** A task as a worker passes it. The added members are not enumerable, so a copy is a plain `Task`. */
export type LeasedTask<T = unknown> = Task<T> & {
  /** Counts the attempts on this message, from 1. */
  readonly attempt: number
  /**
   * The writer of this lease for the stream `name`, which is created with `options` if it is missing. The worker
   * flushes it after the handler. It stops with the lease, and the writer of the next holder fences it.
   */
  readonly writer: <M = unknown>(name: string, options?: StreamOptions) => Writer<M>
  /**
   * Calls `action` and records its result as JSON in the stream, unless an attempt on this message has. Resolves with
   * the result.
   */
  readonly step: <R>(name: string, action: () => R | PromiseLike<R>) => Promise<R>
  /**
   * Sets a timer on the stream of this message, after all that `writer` has appended to that stream. If the message
   * comes again, the same call changes nothing.
   */
  readonly setTimer: (id: string, timer: Timer) => Promise<void>
  /** Cancels a timer in the same way. */
  readonly cancelTimer: (id: string) => Promise<void>
}

/**
 * Handles one message, which is done when the promise resolves. `lost` is aborted when the lease has ended: another
 * worker may get the same message then. It is also aborted when the handler is interrupted.
 */
export type LeasedHandler<T = unknown> = (task: LeasedTask<T>, lost: AbortSignal) => unknown

/** A handler that needs no member of `LeasedTask`. */
export type Handler<T = unknown> = (task: Task<T>, lost: AbortSignal) => unknown

export type Predicate<T> = (task: Task<T>) => unknown

/** A predicate, or the values that fields of the data must have. */
export type Where<T = unknown> = Predicate<T> | Readonly<Record<string, unknown>>

/** The values that fields of the data must have, as far as the server can look for them. */
export type Fields = Readonly<Record<string, string | number | bigint | boolean | null>>

/** The most conditions of a filter. */
const FIELDS_MAX = 16
const STEP_TYPES: unknown[] = ["STEP_STARTED", "STEP_FINISHED", "STEP_FAILED"]

/** @throws TypeError unless the server can look for these fields */
export function checkInterrupt(fields: Fields): void {
  const entries = isObject(fields) ? Object.entries(fields) : []
  const isValid = ([name, value]: [string, unknown]) => /^[^/]/.test(name) && isJsonValue(value) && Object(value) !== value
  if (entries.length === 0 || entries.length > FIELDS_MAX || !entries.every(isValid)) {
    throw new TypeError(`\`interrupt\` has 1 to ${FIELDS_MAX} fields with texts, numbers, booleans or null: { type: "stop" }`)
  }
}

/** @throws TypeError for other forms, such as the conditions of `ursula-client/find` */
export function predicateOf<T>(where: Where<T> | undefined): Predicate<T> {
  if (where === undefined) return ({ data }) => subscriptionOfStep(data) === undefined
  if (typeof where === "function") return where
  if (!isObject(where) || !isJsonValue(where) || Object.keys(where).some((key) => key.startsWith("/"))) {
    throw new TypeError('`where` of a worker takes a function, or fields with JSON values: { type: "question" }')
  }
  return ({ data }) => hasFields(data, where)
}

/** The subscription whose worker has appended this message, if it is the record of a step. */
export function subscriptionOfStep(data: unknown): string | undefined {
  if (!isObject(data) || !STEP_TYPES.includes(data["type"]) || typeof data["event"] !== "string") return undefined
  return /^(.+)@\d+$/.exec(data["event"])?.[1]
}

/** Any other value would match no message, so the worker would acknowledge all of them unseen. */
function isJsonValue(value: unknown): boolean {
  if (Array.isArray(value) || isObject(value)) return Object.values(value).every(isJsonValue)
  return value === null || Number.isFinite(value) || ["string", "boolean", "bigint"].includes(typeof value)
}

export function hasFields(data: unknown, fields: object): boolean {
  return Object.entries(fields).every(([key, value]) => isObject(data) && equals(data[key], value))
}

function equals(found: unknown, wanted: unknown): boolean {
  if (Array.isArray(wanted)) {
    return Array.isArray(found) && found.length === wanted.length && wanted.every((item, n) => equals(found[n], item))
  }
  if (isObject(wanted)) {
    return isObject(found) && Object.keys(found).length === Object.keys(wanted).length && hasFields(found, wanted)
  }
  // Small integers are read as numbers.
  if (typeof wanted === "bigint" && typeof found === "number") return found === Number(wanted)
  if (typeof found === "bigint" && typeof wanted === "number") return Number.isInteger(wanted) && found === BigInt(wanted)
  return found === wanted
}
