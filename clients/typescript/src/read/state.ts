// The state that a fold computes from the messages of a stream: now, earlier, and what changed between.

import { UrsulaError, isOneOf } from "../transport/errors.js"
import { toJson } from "../transport/json.js"
import { START, begin, text } from "../transport/position.js"
import type { Place, Position } from "../transport/position.js"
import type { Source } from "../transport/sources.js"
import type { Event, Message } from "./events.js"
import { read } from "./reader.js"
import { readSnapshot } from "./snapshots.js"

const CHECKPOINT_EVERY = 1000

/** Computes the next state from a message. It may change `state` and return it. */
export type Fold<S, T> = (state: S, data: T, message: Message<T>) => S

export interface StateOptions {
  /**
   * Stores the state as a snapshot from time to time, under this name, so that the next program need not read the whole
   * stream. Change the name when the fold changes. The state must be JSON.
   */
  checkpoint?: string
  /** How many messages lie between two checkpoints. */
  checkpointEvery?: number
}

/** A difference between two states. */
export interface Change {
  /** Keys and indexes that lead to the value; none if the whole state differs. */
  path: (string | number)[]
  /** The value before; absent if it was added. */
  before?: unknown
  /** The value after; absent if it was removed. */
  after?: unknown
}

/** A state and the position up to which it contains the stream. */
interface Known<S> {
  state: S
  next: string
  time: number
  /** Messages since the last checkpoint. */
  fresh: number
}

/** The state of a stream. Messages are read once and remembered as state. */
export class State<S, T> {
  readonly #source: Source
  readonly #reduce: Fold<S, T>
  readonly #initialState: S
  readonly #options: StateOptions
  #known: Known<S> | undefined
  #turn: Promise<unknown> = Promise.resolve()
  #type: string | undefined

  constructor(source: Source, fold: Fold<S, T>, initial: S, options: StateOptions) {
    checkCopy(initial)

    this.#source = source
    this.#reduce = fold
    this.#initialState = initial
    this.#options = options
    const { checkpoint } = options
    if (checkpoint === undefined) return
    if (!/^[\w .:/-]+$/.test(checkpoint)) throw new RangeError(`${JSON.stringify(checkpoint)} cannot name a checkpoint`)
    this.#type = `application/json; fold="${checkpoint}"`
  }

  /** The state after all messages. */
  now(): Promise<S> {
    // Calls at the same time would fold the same messages twice.
    const state = this.#turn.then(() => this.#advance())
    this.#turn = state.catch(() => {})
    return state
  }

  /** The state after an event, before the message at an offset, or after the last message of a time. */
  async at(position: Position): Promise<S> {
    const to = begin(position)
    const known = this.#known
    const isBefore = known && ("at" in to ? known.time <= to.at : known.next <= to.offset)
    const base = isBefore ? { ...known, state: structuredClone(known.state) } : await this.#start(to)
    try {
      await this.#fold(base, to)
    } catch (error) {
      if (!isBefore || !isOneOf(error, ["offset_gone"])) throw error
      // The stream may have been deleted and created again.
      this.#known = undefined
      return this.at(position)
    }
    return base.state
  }

  /** What changed between two positions. */
  async diff(from: Position, to: Position): Promise<Change[]> {
    const [before, after] = await Promise.all([this.at(from), this.at(to)])
    return differences(before, after)
  }

  /** The first message after which `holds` is true for the state. */
  async first(holds: (state: S) => boolean): Promise<Message<T> | undefined> {
    const known = this.#initial()
    for await (const event of read<T, S>(this.#source, { from: START, snapshots: true })) {
      const message = this.#take(known, event)
      if (!holds(known.state)) continue
      if (!message) throw trimmed("it became true before what is left")
      return message
    }
    return undefined
  }

  async #advance(): Promise<S> {
    const earlier = this.#known
    const known = (this.#known ??= await this.#start())
    try {
      await this.#fold(known)
    } catch (error) {
      // The fold may have changed a part of the state.
      this.#known = undefined
      // The stream may have been deleted and created again.
      if (earlier && isOneOf(error, ["offset_gone"])) return this.#advance()
      throw error
    }
    if (this.#type && known.fresh >= (this.#options.checkpointEvery ?? CHECKPOINT_EVERY)) {
      known.fresh = 0
      await this.#store(this.#type, known)
    }
    return structuredClone(known.state)
  }

  /** Folds the messages up to a position. */
  async #fold(known: Known<S>, to?: Place): Promise<void> {
    const events = read<T, S>(this.#source, { from: known.next, to: to && text(to), snapshots: true })
    for (;;) {
      const { value, done } = await events.next()
      if (done) {
        known.next = value.next
        return
      }
      this.#take(known, value)
      if (value.kind === "snapshot" && to && !isWithin(known, to)) throw trimmed("its checkpoints are later")
    }
  }

  /** Folds one event. Returns it if it is a message. */
  #take(known: Known<S>, event: Event<T, S>): Message<T> | undefined {
    known.next = event.next
    if (event.kind === "snapshot") {
      // The messages after `known` were trimmed.
      if (event.type !== this.#type) throw trimmed("there is no checkpoint of this fold")
      known.state = event.data as S
      known.fresh = 0
      return undefined
    }
    const message = event as Message<T>
    known.state = this.#reduce(known.state, message.data, message)
    known.time = message.time?.getTime() ?? known.time
    known.fresh += 1
    return message
  }

  #initial(): Known<S> {
    return { state: structuredClone(this.#initialState), next: START, time: -Infinity, fresh: 0 }
  }

  /** The last checkpoint before a position, or the initial state. */
  async #start(to?: Place): Promise<Known<S>> {
    const start = this.#initial()
    if (!this.#type) return start
    const snapshot = await readSnapshot<S>(this.#source, to)
    if (snapshot?.type !== this.#type) return start
    const known = { ...start, state: snapshot.data, next: snapshot.next }
    return to && !isWithin(known, to) ? start : known
  }

  /** Publishes a checkpoint. The stream may have a newer one, and not every reader may publish. */
  async #store(type: string, { state, next }: Known<S>): Promise<void> {
    const { http, path } = this.#source
    checkJson(state, http.options.bigInts)
    const body = toJson(state, http.options.bigInts)
    try {
      await http.send(`${path}/snapshot/${next}`, {
        method: "PUT",
        headers: { "content-type": type },
        body,
        patienceMs: 0,
      })
    } catch (error) {
      if (!(error instanceof UrsulaError)) throw error
    }
  }
}

/** Whether a state is not later than a position. Times of snapshots are checked by the server. */
function isWithin({ next }: { next: string }, to: Place): boolean {
  return "at" in to || next <= to.offset
}

function trimmed(why: string): UrsulaError {
  return new UrsulaError("offset_gone", `the beginning of the stream was trimmed, and ${why}`, { status: 410 })
}

/** Throws if a copy of a state would lack the methods and getters of its class. */
function checkCopy(state: unknown): void {
  if (!isObject(state)) return

  const copy = structuredClone(state)
  const members = Object.getOwnPropertyNames(Object.getPrototypeOf(state) ?? {})
  const lost = members.find((name) => !(name in copy))
  if (lost) throw new TypeError(`states are copied without their class, so this one would lose \`${lost}\`: use plain data`)
}

/** Throws if a value would be another one after a round trip through JSON. */
function checkJson(state: unknown, bigInts = true): void {
  JSON.stringify(state, function (this: { [key: string]: unknown }, key, value) {
    const original = this[key]
    // A member that is `undefined` reads the same when it is absent.
    const isAbsent = original === undefined && key !== "" && !Array.isArray(this)
    if (!isAbsent && !isKept(original, bigInts)) {
      throw new TypeError(`a checkpoint must be JSON, but ${key || "the state"} is ${String(original)} (${typeof original})`)
    }
    return typeof original === "bigint" ? 0 : value
  })
}

/** Whether JSON keeps a value, apart from its members. A small `bigint` would return as a number. */
function isKept(value: unknown, bigInts: boolean): boolean {
  if (typeof value === "bigint") return bigInts && !Number.isSafeInteger(Number(value))
  if (typeof value === "number") return Number.isFinite(value)
  if (!isObject(value)) return value === null || typeof value === "string" || typeof value === "boolean"
  return Array.isArray(value) || [null, Object.prototype].includes(Object.getPrototypeOf(value))
}

/** The differences between two values, in the order of their paths. */
export function differences(earlier: unknown, later: unknown, path: (string | number)[] = []): Change[] {
  const [before, after] = [earlier, later].map(withMembers)
  if (Object.is(before, after)) return []
  if (!isObject(before) || !isObject(after) || Array.isArray(before) !== Array.isArray(after)) {
    return [{ path, before, after }]
  }
  const names = new Set([...Object.keys(before), ...Object.keys(after)])
  const keys = Array.isArray(before) ? Array.from(names, Number).sort((a, b) => a - b) : [...names].sort()
  return keys.flatMap((key): Change[] => {
    const place = [...path, key]
    if (!Object.hasOwn(after, key)) return [{ path: place, before: before[key] }]
    if (!Object.hasOwn(before, key)) return [{ path: place, after: after[key] }]
    return differences(before[key], after[key], place)
  })
}

/** The content of these types is not in their members. */
function withMembers(value: unknown): unknown {
  if (value instanceof Map) return Object.fromEntries(value)
  if (value instanceof Set) return [...value]
  return value instanceof Date ? value.toJSON() : value
}

function isObject(value: unknown): value is { [key: string | number]: unknown } {
  return typeof value === "object" && value !== null
}
