// The connections of a Node process to one server, and the addresses that they prefer. Sends nothing.
//
// `fetch` cannot be asked for a new connection, but it takes another pool. So a client leaves connections by replacing
// their pool. Requests in the old pool go on, and its idle connections end by their timeout.

import { builtin } from "./runtime.js"

export type AgentClass = new (options: object) => object

interface Found {
  address: string
  family: number
}

interface Dns {
  lookup(host: string, options: object, onFound: OnFound): void
}

interface Net {
  getDefaultAutoSelectFamilyAttemptTimeout(): number
}

type OnFound = (error: unknown, found?: Found[] | string, family?: number) => void

/** As with `fetch`. Servers and proxies often close a connection that was idle for five seconds. */
const IDLE_MS = 4000
/** Node gives up an address when it tries the next. This share of the hedge delay is 250 ms for a near server. */
const ADDRESS_SHARE = 1 / 3

export class Pools {
  usual: Pool = new Pool(undefined, true)
  /** The pool of copies and reconnects. */
  #spare: Pool | undefined

  /** A pool whose connections were all opened after a silence began. */
  newerThan(silentSince: number, delayMs: number, failed: Pool = this.usual): Pool {
    if (!this.#spare || this.#spare.createdAt <= silentSince) this.#spare = failed.successor(delayMs)
    return this.#spare
  }

  /** Retires the connections from before a pool that has proved to work. */
  adopt(pool: Pool): void {
    if (pool.createdAt > this.usual.createdAt) this.usual = pool
  }

  /** Leaves all connections, but not their address. */
  renew(): void {
    const { address } = this.usual
    this.usual = new Pool()
    this.usual.address = address
    this.#spare = undefined
  }

  /** Retires a pool that leads to a gateway which cannot serve. */
  retire(pool: Pool, delayMs: number): void {
    if (pool !== this.usual && pool !== this.#spare) return
    const next = pool.successor(delayMs)
    if (pool === this.usual) this.usual = next
    this.#spare = next
  }
}

export class Pool {
  readonly createdAt: number = performance.now()
  /** New connections try this address first. */
  address: string | undefined
  #agent: object | undefined
  #dispatcher: object | undefined

  constructor(
    private readonly failed?: { address: string | undefined; delayMs: number },
    private readonly isFirst = false,
  ) {}

  successor(delayMs: number): Pool {
    return new Pool({ address: this.address, delayMs })
  }

  /** For `node:http`. Idle connections do not keep the process alive. */
  agent(Agent: AgentClass): object {
    this.#agent ??= new Agent({ keepAlive: true, timeout: IDLE_MS, ...this.#connectOptions() })
    return this.#agent
  }

  /** For `fetch`, which keeps its global dispatcher in the first pool. */
  dispatcher(Agent: AgentClass): object | undefined {
    if (!this.isFirst) this.#dispatcher ??= new Agent({ connect: this.#connectOptions() })
    return this.#dispatcher
  }

  #connectOptions(): object {
    const defaultMs = builtin<Net>("net")!.getDefaultAutoSelectFamilyAttemptTimeout()
    const attemptMs = Math.max(defaultMs, Math.round((this.failed?.delayMs ?? 0) * ADDRESS_SHARE))
    return { lookup: this.#lookUp.bind(this), autoSelectFamilyAttemptTimeout: attemptMs }
  }

  #lookUp(host: string, options: object, onFound: OnFound): void {
    builtin<Dns>("dns")!.lookup(host, options, (error, found, family) => {
      // Node asks for one address if the program has turned off the attempts at further ones.
      onFound(error, Array.isArray(found) ? this.#ordered(found) : found, family)
    })
  }

  /** Begins with the address that works, or else after the one that has failed. */
  #ordered(found: Found[]): Found[] {
    const indexOf = (wanted: string | undefined) => found.findIndex(({ address }) => address === wanted)
    let first = indexOf(this.address)
    if (first < 0) first = this.failed ? Math.max(indexOf(this.failed.address), 0) + 1 : 0
    const ordered = [...found.slice(first), ...found.slice(0, first)]
    this.address = ordered[0]?.address
    return ordered
  }
}
