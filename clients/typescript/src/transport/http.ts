// Requests to one server: tokens, time limits and retries. Knows nothing about streams.
//
// Nearly every request of this library can be repeated: reads, creates, deletes, snapshots, and appends with producer headers.

import { Address } from "./address.js"
import type { Paths } from "./address.js"
import { Connection } from "./connection.js"
import { byteLength, headersOf } from "./content.js"
import { shared } from "./copies.js"
import { UrsulaError, amended, checkNoContent, errorIn, foreign, located, lost, redirected, refusalOf, unsent } from "./errors.js"
import { HedgePolicy } from "./hedge-policy.js"
import { hedge, longPoll, restart } from "./hedge.js"
import type { Hedged, Sent } from "./hedge.js"
import { IdleConnections } from "./idle.js"
import { RENDER_ON_REQUEST } from "./nextjs.js"
import { NodeHttp } from "./node-http.js"
import type { Reply } from "./node-http.js"
import type { Pool } from "./node-pools.js"
import { Redirects } from "./redirects.js"
import { Retries, blamesGateway } from "./retries.js"
import { isolatesRequests } from "./runtime.js"
import { watch } from "./sharing.js"
import { Streaming } from "./streaming.js"
import { Tokens } from "./tokens.js"

const PATIENCE_MS = 300_000
/** The time until the head of a response, longer than that of a long poll at the server. */
const RESPONSE_MS = 60_000
/** A read of old history can be slow. After a timeout, its retries get more time. */
const SLOW_READ_EXTRA_MS = 120_000
/** Uploads may take longer: this is the least speed, in bytes. */
const BYTES_PER_MS = 16
/** An upload that is slower gets a copy. */
const USUAL_BYTES_PER_MS = 250
/** Browsers send small bodies even if the page is closed, up to 64 KiB at a time. */
const KEEP_ALIVE_LENGTH = 8 << 10
const DEFAULT_BUCKET_ADVICE = "; the client looked in the bucket default, and its option `bucket` chooses another"

export interface ClientOptions {
  /** The bucket of the streams: by default that of the URL, or else `default`. */
  bucket?: string
  /**
   * An access token, or a function that returns one. The function is called before the first request, shortly before a
   * JWT ends, and when the server refuses its last token. If it fails or returns no token, it is called again later.
   */
  token?: string | (() => string | Promise<string>)
  /** How long a request is repeated while the server does not respond or cannot serve it. Five minutes by default. */
  patienceMs?: number
  /** Called before each retry, for logs. */
  onRetry?: (error: UrsulaError, waitMs: number) => void
  /** Sends all requests, instead of the global `fetch` and of `node:http`. */
  fetch?: typeof globalThis.fetch
  /** Integers beyond 2^53 - 1 are read as `bigint`. With `false` they are rounded, and no `bigint` can be written. */
  bigInts?: boolean
}

/** What readers need of a client. They ask for messages with `open`, and for everything else with `send`. */
export type Requests = Pick<Http, "options" | "policy" | "streaming" | "send" | "attempt" | "open" | "retries" | "forget">

export interface Request {
  method?: string
  headers?: Record<string, string>
  body?: string | Uint8Array
  signal?: AbortSignal | undefined
  /** Keeps the response out of the cache of a browser, which would make a second tab wait for the first. */
  isLive?: boolean
  patienceMs?: number | undefined
  /** The request concerns the bucket itself, which `/v1/stream` does not stand for. */
  isBucket?: boolean
  /** A `POST` that changes nothing. */
  isRead?: boolean
  /** A success has no body, and no header of the protocol. */
  isEmpty?: boolean
  /** Whether a second copy of the request has no effect, which is the default. */
  isRepeatable?: boolean
  /** Whether it is normally quick, and two copies may be in flight. By default, reads are. */
  isHedged?: boolean
  /** It gets no copy, but starts again after evidence of a dead gateway. */
  isLongPoll?: boolean
  /** How long the server may wait before it answers a hedged request. */
  extraMs?: number
  /** Called when a copy is sent. A refusal inside a successful response may then follow an applied request. */
  onCopy?: () => void
  /** For a reconnect: when its reader last got bytes. */
  silentSince?: number | undefined
}

/** A complete response. */
export interface Answer {
  status: number
  headers: Headers
  body: Uint8Array
}

/** A client for one bucket. Paths of requests are relative to it. */
export class Http {
  readonly address: Address
  hasResponded = false
  readonly policy: HedgePolicy = new HedgePolicy()
  readonly streaming: Streaming = new Streaming((signal) => this.attempt("", { isBucket: true, isHedged: false, signal }))
  readonly #tokens: Tokens
  readonly #node: NodeHttp | undefined
  readonly #idle: IdleConnections
  readonly #redirects = new Redirects()

  constructor(
    url: string | URL,
    readonly options: ClientOptions,
  ) {
    this.address = new Address(new URL(url, globalThis.location?.href), options.bucket)
    this.#tokens = new Tokens(options.token, options.patienceMs ?? PATIENCE_MS)

    const { origin } = this.address
    if (!options.fetch) this.#node = NodeHttp.to(origin)
    this.#idle = options.fetch ? new IdleConnections() : shared(`idle ${origin}`, () => new IdleConnections())
  }

  /** Sends a request until a successful response is complete. */
  async send(path: string, request: Request = {}): Promise<Answer> {
    const retries = this.retries(request.signal, request.patienceMs)
    return retries.run(() => this.attempt(path, request, retries.connect()), request)
  }

  /** Sends a request once, and reads the whole response. */
  async attempt(path: string, request: Request, connection = new Connection(request.signal)): Promise<Answer> {
    try {
      const response = await this.open(path, request, connection)
      return { status: response.status, headers: response.headers, body: await connection.bytes(response) }
    } finally {
      connection.end()
    }
  }

  /** Sends a frequent `POST` once, and returns the successful response. Node has a cheaper way for it than `fetch`. */
  async post(path: string, post: Request): Promise<Reply> {
    const request = { ...post, method: "POST" }
    const reply = this.#node?.canSend(request) ? await this.#postWithNode(this.#node, path, request) : undefined
    if (reply && !reply.needsFetch) return reply

    const { status, headers, body } = await this.attempt(path, request)
    return { status, headers: Object.fromEntries(headers), text: new TextDecoder().decode(body) }
  }

  async #postWithNode(node: NodeHttp, path: string, request: Request): Promise<Reply> {
    const { root, streams } = this.address.known ?? (await this.#resolve())
    const fullPath = root + streams + path
    const pendingToken = this.#tokens.get()
    const token = await pendingToken
    this.#noteRequest()

    const check = (reply: Reply) => {
      this.#noteResponse()
      if (reply.status < 300 || reply.needsFetch) return reply
      if (reply.status === 401) this.#tokens.forget(pendingToken)
      throw explained(reply.status, new Headers(reply.headers), reply.text, fullPath, request)
    }
    const send = (pool = node.pools.usual) => {
      const { result, cancel } = node.post(fullPath, request, token, limitMs(request), pool)
      return { result: result.then(check).catch((cause) => this.#fail(cause, pool)), cancel }
    }
    return this.#dispatch(request, send, request.signal)
  }

  /** Throws the error of an attempt, and leads the next one away from a gateway that cannot serve. */
  #fail(cause: unknown, pool: Pool | undefined): never {
    if (!(cause instanceof UrsulaError)) throw unsent(this.address.origin, cause) ?? cause
    if (pool && blamesGateway(cause)) this.#node?.pools.retire(pool, this.policy.delayMs(performance.now()))
    throw cause
  }

  /** Sends a `DELETE`. */
  async remove(path: string, request: Request = {}): Promise<void> {
    checkNoContent(await this.send(path, { ...request, method: "DELETE" }))
  }

  /** Sends a request once. The body of the response lasts until the end of `connection`. */
  async open(path: string, request: Request, connection: Connection): Promise<Response> {
    const { address } = this
    const { root, bucket, streams } = address.known ?? (await connection.during(this.#resolve()))
    const base = request.isBucket ? bucket : streams

    const response = await this.#fetch(root + base + path, request, connection)
    const { status, headers } = response
    if (request.isEmpty && !headers.has("content-type")) return response
    // A web server can have a page for every path.
    const isKnown = headers.has("stream-next-offset") || headers.has("stream-snapshot-offset") || status === 204
    if (isKnown || /^(application\/(x-nd)?json|text\/event-stream)/.test(headers.get("content-type") ?? "")) return response
    throw response.redirected && !isRead(request) ? redirected(response) : foreign(status, headers)
  }

  /** What the address means. */
  paths(): Promise<Paths> {
    return this.retries().run(async () => this.address.known ?? this.#resolve())
  }

  #resolve(): Promise<Paths> {
    return this.address.resolve(async (path) => {
      const connection = new Connection()
      try {
        // Inside a bucket, this is a read of a stream.
        return (await this.#fetch(`${path}/health?offset=now`, {}, connection)).headers.has("stream-next-offset")
      } catch (thrown) {
        const error = lost(this.address.origin, thrown)
        const isForeign = error.code === "foreign_response"
        const isLogin = isForeign && (error.status === 401 || error.status === 403)
        if (error.status > 0 && error.retry === "no" && !isLogin) return !isForeign
        // The request that waits for the result was not sent.
        throw amended(error, { mayBeApplied: false })
      } finally {
        connection.end()
      }
    })
  }

  /** A successful response. `path` is that of the URL. */
  async #fetch(path: string, request: Request, connection: Connection): Promise<Response> {
    const { origin } = this.address
    const { method = "GET", body, isLive = false } = request
    const headers = headersOf(request.headers)
    const token = await connection.during((connection.token = this.#tokens.get()))
    if (token) headers.set("authorization", `Bearer ${token}`)

    this.#noteRequest()
    // After mere idleness, a hedged request is its own first probe.
    const { suspicion } = this.#idle
    if (suspicion === "sleep" || (suspicion && !isHedged(request))) await connection.during(this.#probe())
    connection.endAtWaking(request.isRepeatable)

    const init: RequestInit = { method, headers, body: body as BodyInit }
    if (isLive) init.cache = "no-store"
    if (isRead(request)) Object.assign(init, RENDER_ON_REQUEST)
    if (method === "POST" && !isRead(request) && (body?.length ?? 0) < KEEP_ALIVE_LENGTH) init.keepalive = true
    const onResponse = watch(origin, connection, isLive)
    const check = async (response: Response) => {
      onResponse()
      this.#noteResponse()
      this.streaming.note(response, method === "GET" || request.isRead === true)
      if (response.ok) return response
      const text = await response.text()
      if (response.status === 401) this.forget(connection)
      const advice = method === "GET" && !this.address.hasChosenBucket ? DEFAULT_BUCKET_ADVICE : ""
      throw explained(response.status, response.headers, text, path, request, advice)
    }
    const send = (pool: Pool | undefined, isCopy: boolean): Sent<Response> => {
      const attempt = new Connection(connection.signal)
      const own: RequestInit = { ...init, signal: attempt.signal }
      // The cache of a browser would make the copy wait for the original.
      if (isCopy) own.cache = "no-store"

      const fetchOnce = () => this.#fetchOnce(origin + path, own, isRead(request), pool).then(check)
      const answer = isCopy && this.#idle.suspicion ? attempt.during(this.#probe()).then(fetchOnce) : fetchOnce()
      const result = attempt.during(answer).catch((cause) => {
        attempt.end()
        return this.#fail(cause, pool)
      })
      return { result, cancel: () => attempt.end() }
    }
    const response = this.#dispatch(request, send, connection.signal)
    if (method !== "GET") return connection.within(limitMs(request), response)
    const extraMs = connection.isSlow ? Math.min(SLOW_READ_EXTRA_MS, this.options.patienceMs ?? PATIENCE_MS) : 0
    return connection.within(RESPONSE_MS + extraMs, response, () => (connection.isSlow = true))
  }

  /** Hedges a request if it allows that. Any other that can be repeated is restarted while connections are in doubt. */
  async #dispatch<R extends { status: number }>(request: Request, send: Hedged<R>["send"], signal?: AbortSignal): Promise<R> {
    const pools = this.#node?.pools
    const isRestarted = request.isRepeatable !== false && this.#idle.isInDoubt()
    if (request.isLongPoll) return longPoll(() => send(pools?.usual, false), this.policy, isRestarted)
    if (!isHedged(request) && !isRestarted) return send(pools?.usual, false).result

    let wasCopied = false
    const sendAndNote = (pool: Pool | undefined, isCopy: boolean) => {
      wasCopied = isCopy
      if (isCopy) request.onCopy?.()
      return send(pool, isCopy)
    }
    const hedged: Hedged<R> = { send: sendAndNote, extraMs: extraMsOf(request), signal, silentSince: request.silentSince }
    // The other copy may have created what this one has found.
    if (request.method === "PUT") hedged.isTentative = ({ status }) => status !== 201

    try {
      return await (isHedged(request) ? hedge(hedged, this.policy, pools) : restart(hedged, pools?.usual))
    } catch (error) {
      // After a copy, no error proves that a change was not applied.
      throw wasCopied && !isRead(request) && error instanceof UrsulaError ? amended(error, { mayBeApplied: true }) : error
    }
  }

  async #fetchOnce(url: string, init: RequestInit, isRead: boolean, pool: Pool | undefined): Promise<Response> {
    const send = this.options.fetch ?? fetch
    const dispatcher = pool && this.#node?.dispatcherOf(pool)
    if (dispatcher) init = { ...init, dispatcher } as RequestInit
    return isRead ? send(url, init) : this.#redirects.send(send, url, init)
  }

  /** Node leaves connections that may be dead. Elsewhere the suspicion stays until probes have found them. */
  #noteRequest(): void {
    this.#idle.onRequest()
    if (!this.#idle.suspicion) return

    const pools = this.#node?.hasDefaultFetch() ? this.#node.pools : undefined
    pools?.renew()
    if (pools || isolatesRequests()) this.#idle.onReplaced()
  }

  #noteResponse(): void {
    this.hasResponded = true
    this.#idle.onResponse()
  }

  #probe(): Promise<void> {
    const url = `${this.address.origin}${this.address.known?.root ?? ""}/health`
    const send = async (signal: AbortSignal) => {
      const response = await (this.options.fetch ?? fetch)(url, { method: "GET", cache: "no-store", signal })
      // Only then is the connection free.
      await response.arrayBuffer()
    }
    return this.#idle.probe(send, this.policy.delayMs(performance.now()))
  }

  /** The next request does not use the token of this connection. */
  forget(connection: Connection): void {
    this.#tokens.forget(connection.token)
  }

  /** The retries of one operation. */
  retries(signal?: AbortSignal, patienceMs: number = this.options.patienceMs ?? PATIENCE_MS): Retries {
    return new Retries(this, signal, patienceMs)
  }
}

function isRead({ method = "GET", isRead = false }: Request): boolean {
  return isRead || method === "GET" || method === "HEAD"
}

function isHedged(request: Request): boolean {
  return request.isHedged ?? isRead(request)
}

/** The time until the response to a request. */
function limitMs({ body }: Request): number {
  return RESPONSE_MS + (body?.length ?? 0) / BYTES_PER_MS
}

function extraMsOf({ body, extraMs = 0 }: Request): number {
  return extraMs + Math.floor((body?.length ?? 0) / USUAL_BYTES_PER_MS)
}

/** The error of a response, with what only the client knows. */
function explained(status: number, headers: Headers, text: string, path: string, { body = "" }: Request, ifMissing?: string): UrsulaError {
  const error = refusalOf(status, headers, located(errorIn(text), path.split("?")[0]!, ifMissing))
  if (error.code !== "foreign_response" || status !== 413) return error

  return amended(error, { message: `a proxy has refused a request of ${byteLength(body)} bytes with status 413: raise its body limit` })
}
