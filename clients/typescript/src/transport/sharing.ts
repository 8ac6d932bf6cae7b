// Shares the connections of a browser between live readers and other requests. Does nothing outside a browser.
//
// Over HTTP/1.1 a browser opens six connections to a host, for all tabs together, and queues further requests. Live readers
// never end, so six of them block everything else. A page cannot see the queue. So a request that gets no response counts
// the live readers of all tabs, and preempts them if they are likely to be the cause. Readers continue at their positions.

import type { Connection } from "./connection.js"
import { shared } from "./copies.js"

/** Time for a preflight request and the request itself. */
export const PREEMPTED_MS = 500

const CONNECTIONS_MAX = 6
/** The time without a response after which a request acts. Each further wait is longer, because the server may be slow. */
const WAIT_MS = 1000
const WAIT_FACTOR = 3
/** The least time for which a live reader waits for its turn. Readers wait up to twice as long, so that they differ. */
const TURN_MS = 2500
/** How long other tabs have to report their readers. */
const CENSUS_MS = 100
/**
 * Frozen tabs and other libraries hold connections that no census finds. So fewer readers are preempted too, but only once in
 * this time.
 */
const GUESS_MS = 30_000

/** The reason with which a live reader loses its connection to another request. It reconnects after `PREEMPTED_MS`. */
export const PREEMPTED = shared("preempted", () => new Error("another request needs the connection"))

/** A live reader that has a connection. */
interface Holder {
  id: number
  since: number
}

type Note =
  | { type: "count"; census: number }
  | { type: "counted"; census: number; holders: Holder[] }
  /** Without an id it concerns all live readers, also those in the queue, which would take the free connections. */
  | { type: "preempt"; id?: number }

/**
 * Watches a request until its connection ends.
 * @returns what to call when the response begins
 */
export function watch(origin: string, connection: Connection, isLive: boolean): () => void {
  const { location, process } = globalThis as { location?: unknown; process?: { versions?: { node?: string } } }
  if (!location || process?.versions?.node || connection.signal.aborted) return () => {}
  return shared(`host ${origin}`, () => new Host(origin)).watch(connection, isLive)
}

/** The connections to one server. */
class Host {
  readonly #channel: BroadcastChannel | undefined
  /** The live readers of this page. Those that wait for a response are no holders. */
  readonly #readers = new Map<Connection, Holder | undefined>()
  #census: { id: number; holders: Holder[]; result: Promise<Holder[]> } | undefined
  #preemptedAt = -Infinity

  constructor(origin: string) {
    this.#channel = globalThis.BroadcastChannel && new BroadcastChannel(`ursula-connections ${origin}`)
    this.#channel?.addEventListener("message", ({ data }) => this.#receive(data))
  }

  watch(connection: Connection, isLive: boolean): () => void {
    let timer: ReturnType<typeof setTimeout> | undefined
    let isWaiting = true
    const wait = (ms: number) => {
      timer = setTimeout(async () => {
        const holders = await this.#count()
        if (!isWaiting) return
        this.#makeRoom(holders, isLive)
        wait(isLive ? ms : ms * WAIT_FACTOR)
      }, ms)
    }
    const stop = () => {
      isWaiting = false
      clearTimeout(timer)
    }
    wait(isLive ? TURN_MS * (1 + Math.random()) : WAIT_MS)
    if (isLive) this.#readers.set(connection, undefined)
    connection.signal.addEventListener("abort", () => {
      stop()
      this.#readers.delete(connection)
    })
    return () => {
      stop()
      if (this.#readers.has(connection)) this.#readers.set(connection, { id: Math.random(), since: Date.now() })
    }
  }

  #makeRoom(holders: Holder[], isLive: boolean): void {
    // More holders prove that there is no limit, as with HTTP/2.
    if (holders.length === 0 || holders.length > CONNECTIONS_MAX) return
    if (holders.length < CONNECTIONS_MAX && performance.now() - this.#preemptedAt < GUESS_MS) return
    const oldest = holders.reduce((a, b) => (b.since < a.since ? b : a))
    this.#announce(isLive ? { type: "preempt", id: oldest.id } : { type: "preempt" })
  }

  /** The holders in all tabs. */
  #count(): Promise<Holder[]> {
    if (this.#census) return this.#census.result
    const holders: Holder[] = []
    const result = new Promise<Holder[]>((resolve) => {
      setTimeout(() => {
        this.#census = undefined
        resolve(holders)
      }, CENSUS_MS)
    })
    this.#census = { id: Math.random(), holders, result }
    this.#announce({ type: "count", census: this.#census.id })
    return result
  }

  /** A channel does not deliver a note to its sender. */
  #announce(note: Note): void {
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- only windows take an origin
    this.#channel?.postMessage(note)
    this.#receive(note)
  }

  #receive(note: Note): void {
    if (note.type === "count") {
      const holders = [...this.#readers.values()].filter((holder) => holder !== undefined)
      if (holders.length > 0) this.#announce({ type: "counted", census: note.census, holders })
    } else if (note.type === "counted") {
      if (note.census === this.#census?.id) this.#census.holders.push(...note.holders)
    } else if (note.type === "preempt") {
      this.#preemptedAt = performance.now()
      for (const [connection, holder] of this.#readers) {
        if (note.id === undefined || note.id === holder?.id) connection.abort(PREEMPTED)
      }
    }
  }
}
