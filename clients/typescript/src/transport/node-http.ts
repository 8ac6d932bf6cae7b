// Sends appends with `node:http`, which needs far less time than the `fetch` of Node. Decides no retry.
//
// It imports no module of Node, so every bundler and runtime can load it. It leaves all that is unusual to `fetch`.

import { shared } from "./copies.js"
import type { Sent } from "./hedge.js"
import { Pools } from "./node-pools.js"
import type { AgentClass, Pool } from "./node-pools.js"
import { keepsMethod } from "./redirects.js"
import { builtin } from "./runtime.js"
import { WOKE, waking } from "./waking.js"

/** A request with one append or many. A second copy has no effect. */
export interface Post {
  body?: string | Uint8Array
  signal?: AbortSignal | undefined
  extraMs?: number
  onCopy?: () => void
  headers: Record<string, string>
}

/** The complete response to it. The names of headers are in lower case. */
export interface Reply {
  status: number
  headers: Record<string, string>
  text: string
}

/** The parts of `node:http` and `node:https` that this file uses. The package compiles without the types of Node. */
interface HttpModule {
  Agent: AgentClass
  request(options: object, onResponse: (response: Incoming) => void): Outgoing
}

interface Outgoing {
  writableFinished: boolean
  socket: { connecting: boolean } | null
  on(event: "error", listener: (error: unknown) => void): void
  end(body: Post["body"]): void
  destroy(): void
}

interface Incoming {
  statusCode: number
  socket: { remoteAddress?: string }
  headers: Record<string, string>
  setEncoding(encoding: "utf8"): void
  on(event: "data", listener: (text: string) => void): void
  on(event: "end" | "error", listener: (error?: unknown) => void): void
}

const CONNECT_MS = 10_000
/** Where undici, which implements `fetch`, keeps the global dispatcher. */
const DISPATCHER = Symbol.for("undici.globalDispatcher.2")

export class NodeHttp {
  readonly pools: Pools
  readonly #module: HttpModule
  readonly #host: string
  readonly #port: string
  readonly #fetch = fetch
  /** The global dispatcher, when it was last found to be the default. */
  #dispatcher: object | undefined
  #needsFetch = false

  /** Nothing in other runtimes, and if the program has replaced `fetch`. */
  static to(origin: string): NodeHttp | undefined {
    if (!String(globalThis.fetch).includes("internal/deps/undici")) return undefined
    const url = new URL(origin)
    const module = builtin<HttpModule>(url.protocol.slice(0, -1))
    return module ? new NodeHttp(module, url) : undefined
  }

  private constructor(module: HttpModule, { origin, hostname, port }: URL) {
    this.#module = module
    this.pools = shared(`pools ${origin}`, () => new Pools())
    // A URL has brackets around an IPv6 address.
    this.#host = hostname.replace(/[[\]]/g, "")
    this.#port = port
  }

  /** Whether `fetch` would send the same request on the same route. A program can change that at any time. */
  canSend({ headers }: Post): boolean {
    if (this.#needsFetch || !this.hasDefaultFetch()) return false
    return Object.values(headers).every((value) => /^[ -~]*$/.test(value))
  }

  /** What makes `fetch` use a pool. Nothing if the program has its own route. */
  dispatcherOf(pool: Pool): object | undefined {
    if (!this.hasDefaultFetch()) return undefined
    return this.#dispatcher && pool.dispatcher(this.#dispatcher.constructor as AgentClass)
  }

  /** Whether the pools apply. */
  hasDefaultFetch(): boolean {
    if (fetch !== this.#fetch) return false

    const dispatcher = Reflect.get(globalThis, DISPATCHER)
    const isNew = dispatcher && dispatcher !== this.#dispatcher
    if (isNew && !isDefaultDispatcher(dispatcher)) return false

    this.#dispatcher = dispatcher
    return true
  }

  /** The whole response. Nothing if it is compressed or a redirect to follow: then this and all later requests need `fetch`. */
  post(path: string, post: Post, token: string | undefined, limitMs: number, pool: Pool): Sent<Reply | undefined> {
    const { body, signal } = post
    // Firewalls often refuse a request without a user agent.
    const headers: Post["headers"] = { "user-agent": "node", "accept-encoding": "identity", ...post.headers }
    if (token) headers["authorization"] = `Bearer ${token}`
    const agent = pool.agent(this.#module.Agent)
    const options = { method: "POST", host: this.#host, port: this.#port, path, headers, agent, signal }
    let cancel: ((reason: null) => void) | undefined
    const result = new Promise<Reply | undefined>((resolve, reject) => {
      signal?.throwIfAborted()
      const fail = (error: unknown) => {
        clearTimeout(timer)
        unwatch()
        request.destroy()
        reject(error)
      }
      const request = this.#module.request(options, (response) => {
        pool.address = response.socket.remoteAddress
        let text = ""
        response.setEncoding("utf8")
        response.on("data", (part) => (text += part))
        response.on("error", fail)
        response.on("end", () => {
          clearTimeout(timer)
          unwatch()
          // A proxy can refuse a body, and never read its rest.
          if (!request.writableFinished) request.destroy()
          resolve(this.#replyOf(response, text))
        })
      })
      let timer = setTimeout(() => {
        if (request.socket?.connecting) fail(Object.assign(new Error("no connection"), { code: "CONNECT_TIMEOUT" }))
        else timer = setTimeout(() => fail(new Error(`nothing within ${limitMs / 1000} s`)), limitMs - CONNECT_MS)
      }, CONNECT_MS)
      const unwatch = waking.watch(() => fail(WOKE))
      request.on("error", fail)
      request.end(body)
      cancel = fail
    })
    return { result, cancel: () => cancel?.(null) }
  }

  #replyOf({ statusCode: status, headers }: Incoming, text: string): Reply | undefined {
    if (!keepsMethod(status) && !headers["content-encoding"]) return { status, headers, text }
    this.#needsFetch = true
    return undefined
  }
}

/** Whether this is an `Agent` of undici without settings or interceptors. What is not recognised counts as changed. */
function isDefaultDispatcher(dispatcher: Record<PropertyKey, any>): boolean {
  if (dispatcher.constructor?.name !== "Agent") return false
  if (dispatcher["dispatch"] !== Object.getPrototypeOf(dispatcher).dispatch) return false
  const fields = new Map(Object.getOwnPropertySymbols(dispatcher).map((key) => [key.description, dispatcher[key]]))
  if (fields.get("factory")?.name !== "defaultFactory" || !fields.get("options")) return false
  return Object.values(fields.get("options")).every((value) => value === undefined || value === Infinity)
}
