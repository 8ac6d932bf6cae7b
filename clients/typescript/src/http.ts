// Requests to one server: tokens, time limits and retries. Knows nothing about streams.
//
// Every request of this library can be repeated: reads, creates, deletes, snapshots, and appends with producer headers.

import { UrsulaError, decide, lost, pauseMs, refusal } from "./errors.js"

export interface ClientOptions {
  /**
   * An access token, or a function that returns one. The function is called before the first request, and again when the
   * server refuses its last token.
   */
  token?: string | (() => string | Promise<string>)
  /** How long a request is repeated while the server does not respond or cannot serve it. Five minutes by default. */
  patienceMs?: number
  /** Called before each retry, for logs. */
  onRetry?: (error: UrsulaError, waitMs: number) => void
  /** Sends the requests, instead of the global `fetch`. */
  fetch?: typeof globalThis.fetch
}

export interface Request {
  method?: string
  headers?: Record<string, string>
  body?: string | Uint8Array
  signal?: AbortSignal | undefined
  /** Keeps the response out of the cache of a browser, which would make a second tab wait for the first. */
  isLive?: boolean
  patienceMs?: number | undefined
  /** Replaces the token of the client. */
  token?: string
}

/** A complete response. */
export interface Answer {
  status: number
  headers: Headers
  body: Uint8Array
}

const PATIENCE_MS = 300_000
/** The patience before a server has ever responded: its address may be wrong. */
const FIRST_PATIENCE_MS = 5000
/** The time until the head of a response, longer than that of a long poll at the server. */
const RESPONSE_MS = 60_000
/** Uploads may take longer: this is the least speed, in bytes. */
const BYTES_PER_MS = 16
/** Browsers send small bodies even if the page is closed, up to 64 KiB at a time. */
const KEEP_ALIVE_LENGTH = 8 << 10
/** A body that is silent for this time has lost its connection: event streams contain comments more often. */
const SILENCE_MS = 45_000

/** One attempt, which ends with its caller, in time, or when `signal` says so. */
export class Connection {
  token: Promise<string | undefined> | undefined
  #controller = new AbortController()
  #abort = () => this.#controller.abort(this.caller?.reason)

  constructor(readonly caller?: AbortSignal) {
    caller?.throwIfAborted()
    caller?.addEventListener("abort", this.#abort)
  }

  get signal(): AbortSignal {
    return this.#controller.signal
  }

  /** Ends the connection if `work` takes too long. */
  async within<R>(ms: number, work: Promise<R>): Promise<R> {
    const timer = setTimeout(() => this.#controller.abort(new Error(`nothing within ${ms / 1000} s`)), ms)
    try {
      return await work
    } finally {
      clearTimeout(timer)
    }
  }

  /** The body as it arrives. */
  async *body(response: Response): AsyncGenerator<Uint8Array, void> {
    const reader = response.body?.getReader()
    if (!reader) return
    for (;;) {
      const { value, done } = await this.within(SILENCE_MS, reader.read())
      if (done) return
      yield value
    }
  }

  /** The whole body. Not a `Blob`, which a browser would pass to another process and back. */
  async bytes(response: Response): Promise<Uint8Array> {
    const parts: Uint8Array[] = []
    for await (const part of this.body(response)) parts.push(part)
    const whole = new Uint8Array(parts.reduce((length, part) => length + part.length, 0))
    let at = 0
    for (const part of parts) {
      whole.set(part, at)
      at += part.length
    }
    return whole
  }

  end(): void {
    this.caller?.removeEventListener("abort", this.#abort)
    this.#controller.abort()
  }
}

/** A client for one server. */
export class Http {
  #token: Promise<string | undefined> | undefined
  #hasResponded = false

  constructor(
    readonly origin: string,
    readonly options: ClientOptions,
  ) {}

  /** Sends a request until a successful response is complete. */
  async send(url: string, request: Request = {}): Promise<Answer> {
    const retries = this.retries(request.signal, request.patienceMs)
    retries.isChange = request.method !== undefined
    retries.hasOwnToken = request.token !== undefined
    for (;;) {
      const connection = new Connection(request.signal)
      try {
        const response = await this.open(url, request, connection)
        return { status: response.status, headers: response.headers, body: await connection.bytes(response) }
      } catch (error) {
        await retries.after(error)
      } finally {
        connection.end()
      }
    }
  }

  /** Sends a request once. The body of the response lasts until the end of `connection`. */
  async open(url: string, request: Request, connection: Connection): Promise<Response> {
    connection.token = request.token === undefined ? (this.#token ??= this.#nextToken()) : undefined
    const token = request.token ?? (await connection.token)
    const headers = new Headers(request.headers)
    if (token) headers.set("authorization", `Bearer ${token}`)
    const { method = "GET", body, isLive } = request
    const init: RequestInit = { method, headers, signal: connection.signal }
    if (body !== undefined) init.body = body as BodyInit
    if (isLive) init.cache = "no-store"
    if (method === "POST" && (body?.length ?? 0) < KEEP_ALIVE_LENGTH) init.keepalive = true
    const limit = RESPONSE_MS + (body?.length ?? 0) / BYTES_PER_MS
    const response = await connection.within(limit, (this.options.fetch ?? fetch)(url, init))
    this.#hasResponded = true
    if (response.ok) return response
    const error = refusal(response.status, response.headers, await connection.within(RESPONSE_MS, response.text()))
    if (error.status === 401) this.forget(connection)
    throw error
  }

  async #nextToken(): Promise<string | undefined> {
    const { token } = this.options
    if (typeof token !== "function") return token?.trim()
    try {
      return (await token()).trim()
    } catch (cause) {
      this.#token = undefined
      // `fetch` reports a lost connection as a TypeError.
      const retry = cause instanceof TypeError ? "later" : "no"
      throw new UrsulaError("token_unavailable", `there is no access token: ${cause}`, { cause, retry })
    }
  }

  /** The next request gets a new token, unless another request has already asked for one. */
  forget(connection: Connection): void {
    if (this.#token === connection.token) this.#token = undefined
  }

  /** The retries of one operation. */
  retries(signal?: AbortSignal, patienceMs: number = this.options.patienceMs ?? PATIENCE_MS): Retries {
    return new Retries(this, signal, patienceMs)
  }

  patienceMs(wanted: number): number {
    return this.#hasResponded ? wanted : Math.min(wanted, FIRST_PATIENCE_MS)
  }
}

/** Decides after each failed attempt of an operation whether there is another one, and waits for it. */
export class Retries {
  /** Whether the operation changes something. */
  isChange = false
  /** Whether the operation has a token of its own, which cannot be renewed. */
  hasOwnToken = false
  /** Whether a failed attempt may have been applied. */
  #isUncertain = false
  #count = 0
  #since: number | undefined
  #isRenewed = false

  constructor(
    readonly http: Http,
    readonly signal: AbortSignal | undefined,
    public patienceMs: number,
  ) {}

  /** Starts anew, after a response that has helped. */
  reset(): void {
    this.#count = 0
    this.#since = undefined
    this.#isRenewed = false
  }

  /** Waits until the next attempt. Throws if there is none. */
  async after(thrown: unknown): Promise<void> {
    this.signal?.throwIfAborted()
    // The server has sent something that is not what it should be, or this library has a fault.
    if (thrown instanceof SyntaxError || thrown instanceof RangeError) throw thrown
    const { origin, options } = this.http
    const error = thrown instanceof UrsulaError ? thrown : lost(origin, thrown)
    this.#isUncertain ||= this.isChange && error.mayBeApplied
    const isRenewable = typeof options.token === "function" && !this.hasOwnToken && !this.#isRenewed
    const decision = decide(error, true, isRenewable)
    if (decision === "fail") throw this.#isUncertain ? uncertain(error) : error
    if (decision === "renew") {
      this.#isRenewed = true
      return
    }
    const waitMs = pauseMs(this.#count, error)
    this.#count += 1
    this.#since ??= Date.now()
    if (Date.now() + waitMs - this.#since > this.http.patienceMs(this.patienceMs)) throw error
    options.onRetry?.(error, waitMs)
    await pause(waitMs, this.signal)
  }
}

/** The same error, after an earlier attempt that may have been applied. */
function uncertain(error: UrsulaError): UrsulaError {
  const { code, message, status, retry, headers, cause } = error
  return new UrsulaError(code, message, { status, retry, headers, cause, mayBeApplied: true })
}

/** Waits. A browser that is online again does not wait any longer. */
export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const end = () => {
      clearTimeout(timer)
      signal?.removeEventListener("abort", end)
      globalThis.removeEventListener?.("online", end)
      if (signal?.aborted) reject(signal.reason)
      else resolve()
    }
    const timer = setTimeout(end, ms)
    signal?.addEventListener("abort", end)
    globalThis.addEventListener?.("online", end)
  })
}
