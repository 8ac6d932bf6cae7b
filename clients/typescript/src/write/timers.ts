// The requests that set, cancel, renew and list the timers of a stream. Nothing here runs in the background.

import { JSON_TYPE, defined } from "../transport/content.js"
import { checkNoContent, foreign, ignoring, malformed } from "../transport/errors.js"
import type { Answer, Http, Request } from "../transport/http.js"
import { parseObject, toJson } from "../transport/json.js"
import { randomName } from "../transport/runtime.js"
import { query } from "../transport/sources.js"
import type { Source } from "../transport/sources.js"

/** What a timer does, in one step. `T` is the type of the messages. */
export interface TimerEffects<T = unknown> {
  /** The message to append. Unless the stream is JSON, it is a string. */
  data?: T extends Uint8Array ? string : T
  /** A merge patch for the attributes. */
  attributes?: object
  /** Closes the stream. */
  close?: boolean
  /** The server cancels the timer as soon as the attributes lack these values. */
  while?: object
}

/** A timer to set. It has exactly one of the three times. */
export interface Timer<T = unknown> extends TimerEffects<T> {
  afterMs?: number
  at?: Date
  /** Fires after so long without an append or a renewal: at least 100. */
  idleMs?: number
}

export interface TimerOptions {
  /** An idempotency key, random by default. A call with a key that the stream knows changes nothing. */
  key?: string
  /** Ends the call with the reason of this signal. */
  signal?: AbortSignal
}

/** A timer that has not fired. */
export interface PendingTimer<T = unknown> extends TimerEffects<T> {
  id: string
  dueAt: Date
  idleMs?: number
}

export interface TimerList<T = unknown> {
  /** The earliest first. */
  timers: PendingTimer<T>[]
  /** The time of the server, with which `dueAt` compares. */
  now: Date
  /** The id of the last timer that skipped its patch, because the attributes had no room for it. */
  incomplete: string | undefined
}

/** What the library adds to the options of a program. */
export interface TimerCall extends TimerOptions {
  /** The server refuses the call after an append of a later epoch. */
  producer?: { id: string; epoch: number }
  patienceMs?: number
  /** The caller has its own retries. */
  isSingleAttempt?: boolean
}

export const IDLE_MS_MIN = 100

export async function setTimer(source: Source<Http>, id: string, timer: Timer, call: TimerCall): Promise<void> {
  const body = toJson(bodyOf(timer), source.http.options.bigInts)
  const request = { method: "PUT", body, isEmpty: true }
  const answer = await send(source, `?${query({ id: checkId(id), key: call.key ?? randomName() })}`, request, call)
  if (answer.body.length > 0) throw foreign(answer.status, answer.headers)
}

export async function cancelTimer(source: Source<Http>, id: string, call: TimerCall): Promise<void> {
  const parameters = query({ id: checkId(id), key: call.key ?? randomName() })
  checkNoContent(await send(source, `?${parameters}`, { method: "DELETE" }, call))
}

/** Returns false unless an idle timer with this id is pending. */
export async function renewTimer(source: Source<Http>, id: string, call: TimerCall): Promise<boolean> {
  const answer = await send(source, `?${query({ id: checkId(id) })}`, { method: "POST" }, call).catch(ignoring("timer_not_found"))
  if (answer) checkNoContent(answer)
  return answer !== undefined
}

export async function listTimers<T>(source: Source<Http>, call: TimerCall): Promise<TimerList<T>> {
  const { body } = await send(source, "", {}, call)
  const { timers, now, incomplete } = parseObject(body, source.http.options.bigInts)
  if (!Array.isArray(timers)) throw malformed("no list of timers")
  return { timers: timers.map(pendingTimer<T>), now: new Date(now), incomplete }
}

/** A duration as the server takes it. Rounds up, so that no timer is early. */
export function wholeMs(name: string, ms: number, least: number): number {
  if (typeof ms === "number" && ms >= least && ms <= Number.MAX_SAFE_INTEGER) return Math.ceil(ms)
  throw new RangeError(`\`${name}\` is a number of milliseconds from ${least}, not ${ms}`)
}

async function send(source: Source<Http>, parameters: string, base: Request, call: TimerCall): Promise<Answer> {
  const { producer, signal } = call
  const headers = defined({
    "content-type": base.body && JSON_TYPE,
    "producer-id": producer?.id,
    "producer-epoch": producer?.epoch,
  })
  const path = `/__ds/timers${source.path}${parameters}`
  const request = { ...base, headers, signal, isHedged: true, patienceMs: call.patienceMs ?? source.patienceMs }

  return call.isSingleAttempt ? source.http.attempt(path, request) : source.http.send(path, request)
}

function bodyOf(timer: Timer): object {
  const { afterMs, at, idleMs, data, attributes, close, while: condition, ...others } = timer
  const [unknown] = Object.keys(others)
  if (unknown !== undefined) {
    throw new TypeError(`a timer has afterMs, at or idleMs, and data, attributes, close and while, not \`${unknown}\``)
  }
  if ([afterMs, at, idleMs].filter((time) => time !== undefined).length !== 1) {
    throw new TypeError("a timer has exactly one of `afterMs`, `at` and `idleMs`")
  }
  if (data instanceof Uint8Array) throw new TypeError("`data` of a timer is a JSON value or a string, not bytes")
  const effects = { data, attributes, close, while: condition }
  if (afterMs !== undefined) return { after_ms: wholeMs("afterMs", afterMs, 0), ...effects }
  if (idleMs !== undefined) return { idle_ms: wholeMs("idleMs", idleMs, IDLE_MS_MIN), ...effects }
  if (!(at instanceof Date)) throw new TypeError(`\`at\` of a timer is a Date, not ${at}`)
  return { at: at.toISOString(), ...effects }
}

function pendingTimer<T>({ due_at, idle_ms, ...others }: any): PendingTimer<T> {
  const timer: PendingTimer<T> = { ...others, dueAt: new Date(due_at) }
  if (idle_ms !== undefined) timer.idleMs = idle_ms
  return timer
}

function checkId(id: string): string {
  if (typeof id !== "string") throw new TypeError("the id of a timer is a string")
  return id
}
