// Sends appends and the requests of workers with `node:http`. Decides no retry.
//
// The `fetch` of Node needs far more time and memory: docs/adr/0056-writers-share-requests.md has the figures.
// It imports no module of Node, so every bundler and runtime can load it. It leaves all that is unusual to `fetch`.

import { shared } from "./copies.js"
import type { Sent } from "./hedge.js"
import { Pools } from "./node-pools.js"
import type { AgentClass, Pool } from "./node-pools.js"
import { keepsMethod } from "./redirects.js"
import { builtin } from "./runtime.js"
import { endAtWaking } from "./waking.js"

/** What this file needs of a request. */
interface Post {
  headers?: Record<string, string>
  body?: string | Uint8Array
  signal?: AbortSignal | undefined
  isRepeatable?: boolean
}

/** A complete response. The names of headers are in lower case. */
export interface Reply {
  status: number
  headers: Record<string, string>
  text: string
  /** It is compressed, or a redirect to follow. Then this request and all later ones need `fetch`. */
  needsFetch?: boolean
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
  canSend({ headers = {} }: Post): boolean {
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

  post(path: string, post: Post, token: string | undefined, limitMs: number, pool: Pool): Sent<Reply> {
    const { body, signal } = post
    // Firewalls often refuse a request without a user agent.
    const headers: Record<string, string> = { "user-agent": "node", "accept-encoding": "identity", ...post.headers }
    if (token) headers["authorization"] = `Bearer ${token}`
    const agent = pool.agent(this.#module.Agent)
    const options = { method: "POST", host: this.#host, port: this.#port, path, headers, agent }

    let cancel: ((reason: null) => void) | undefined
    const result = new Promise<Reply>((resolve, reject) => {
      signal?.throwIfAborted()
      const release = () => {
        clearTimeout(timer)
        unwatch()
        signal?.removeEventListener("abort", abort)
      }
      const fail = (error: unknown) => {
        release()
        request.destroy()
        reject(error)
      }
      const abort = () => fail(signal?.reason)

      const request = this.#module.request(options, (response) => {
        pool.address = response.socket.remoteAddress
        let text = ""
        response.setEncoding("utf8")
        response.on("data", (part) => (text += part))
        response.on("error", fail)
        response.on("end", () => {
          release()
          // A proxy can refuse a body, and never read its rest.
          if (!request.writableFinished) request.destroy()
          resolve(this.#replyOf(response, text))
        })
      })
      request.on("error", fail)
      request.end(body)

      let timer = setTimeout(() => {
        if (request.socket?.connecting) fail(Object.assign(new Error("no connection"), { code: "CONNECT_TIMEOUT" }))
        else timer = setTimeout(() => fail(new Error(`nothing within ${limitMs / 1000} s`)), limitMs - CONNECT_MS)
      }, CONNECT_MS)
      const unwatch = endAtWaking(fail, post.isRepeatable)
      signal?.addEventListener("abort", abort)
      cancel = fail
    })
    return { result, cancel: () => cancel?.(null) }
  }

  #replyOf({ statusCode: status, headers }: Incoming, text: string): Reply {
    const needsFetch = keepsMethod(status) || "content-encoding" in headers
    this.#needsFetch ||= needsFetch
    return { status, headers, text, needsFetch }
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
