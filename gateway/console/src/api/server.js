// The only code that sends requests. It owns the token and the two connections of a tab, and repeats what may be repeated.

import { join, shellWord } from "../lib/format.js"
import { nextEvent, sleep } from "../lib/tasks.js"
import { answers, explain, isChange } from "./changes.js"
import { EventParser } from "./events.js"
import { SILENCE_MAX_MS, SLOW_READ_MS, Silence, setAlarm } from "./silence.js"

/**
 * @typedef {Record<string, string | number | string[] | undefined>} Query
 * @typedef {object} Request
 * @property {string} path Relative to the server, percent-encoded.
 * @property {Query} [query]
 * @property {string} [method]
 * @property {Record<string, string>} [headers]
 * @property {string} [body]
 * @property {boolean} [isRepeatable] A change that can be sent twice.
 * @property {boolean} [outlivesPage] Is sent also when the tab closes.
 * @property {boolean} [isOptional] Fails without a token, instead of asking for one.
 * @typedef {{ status: number, headers: Headers, bytes: Uint8Array<ArrayBuffer>, text: string }} Reply
 */

const CONNECTIONS_MAX = 2
const SILENT = "the server does not answer"
const BACKOFF_MS = { first: 100, max: 2000 }
/** Reads that begin this soon after a timeout get more time. */
const AFTER_TIMEOUT_MS = 10_000
const TEMPORARY = new Set([429, 502, 503, 504])

/** The server has refused a request, or could not be reached (status 0). */
export class ApiError extends Error {
  /** The stream that the reader of a missing one may mean, as `bucket/stream`. */
  namesake = ""

  /** @param {number} status @param {string} code @param {string} message @param {number} retryAfterMs */
  constructor(status, code, message, retryAfterMs = 0) {
    super(message)
    this.status = status
    this.code = code
    this.retryAfterMs = retryAfterMs
  }

  /** @param {number} status @param {string} body @param {Headers} [headers] */
  static of(status, body, headers) {
    let error
    try {
      const parsed = JSON.parse(body)
      // The endpoint of OTLP has its message at the top.
      error = parsed.error ?? { message: parsed.message }
    } catch {
      // A response to HEAD, or the page of a proxy.
    }
    const reason = /error_description="([^"]*)"/.exec(headers?.get("www-authenticate") ?? "")?.[1]
    const message = error?.message ?? reason ?? `the server answered with status ${status}`
    const refusal = new ApiError(status, error?.code ?? "", message, Number(headers?.get("retry-after")) * 1000 || 0)
    refusal.namesake = error?.namesake ?? ""
    return refusal
  }
}

/**
 * Whether an error is a response with one of these statuses.
 * @param {unknown} error
 * @param {number[]} statuses
 */
export const hasStatus = (error, ...statuses) => error instanceof ApiError && statuses.includes(error.status)

/** Nothing if the token may not see something, it is gone, or the gateway is older. @param {unknown} error */
export function ignoreRefusal(error) {
  if (!hasStatus(error, 400, 401, 403, 404, 410)) throw error
  return undefined
}

/** Whether this is a read that the server normally answers at once. @param {Request} request */
function isQuick({ method = "GET", path, query = {} }) {
  const isSearch = [query["where"], query["contains"]].flat().some(Boolean) && !query["live"] && !("list" in query)
  // The count of a large backlog can take seconds.
  const countsBacklog = "pending_only" in query
  return ["GET", "HEAD"].includes(method) && !isSearch && !countsBacklog && !path.includes("__ds/preview/")
}

/**
 * Sends a change, and returns its own response or a refusal.
 * @param {Request} request @param {(redirect: RequestRedirect) => Promise<Response>} send
 */
async function change(request, send) {
  /** @param {Response} response */
  const foreign = (response) => new ApiError(response.status || 302, "foreign_response", explain(response))

  // A redirect to another origin fails like a lost connection, and would be retried. A closing page has only one attempt.
  const first = await send(request.outlivesPage ? "follow" : "manual")
  const response = first.type === "opaqueredirect" ? await send("follow").catch(() => Promise.reject(foreign(first))) : first

  const isOfRead = response.redirected && response.status === 405
  if (isOfRead || (response.ok && !answers(request, response))) throw foreign(response)
  return response
}

/** A server. It emits `status` when `trouble` or `tokenProblem` changes, and `token` when there is another token. */
export class Server extends EventTarget {
  /** Why requests are being repeated. @type {string | undefined} */
  trouble
  /** Why requests wait for a token. @type {string | undefined} */
  tokenProblem
  /** When the server last answered while no request was being repeated. */
  currentAt = Date.now()
  /** Tells what was read with an earlier token. */
  tokenChanges = 0
  /** Only in memory: a stream of type `text/html` may share the origin, and could read any storage. */
  #token = ""
  #connections = 0
  /** The requests that are being repeated. The trouble lasts until each has its answer. @type {Set<Request>} */
  #repeated = new Set()
  #clockAheadMs = 0
  #silence = new Silence()
  #timedOutAt = -Infinity

  /** @param {URL} base Ends with a slash. */
  constructor(base) {
    super()
    this.base = base
  }

  get hasToken() {
    return this.#token !== ""
  }

  /** @param {string} token Empty to forget it. */
  setToken(token) {
    this.#token = token
    this.tokenChanges += 1
    this.#report("tokenProblem", undefined)
    this.dispatchEvent(new Event("token"))
  }

  /** The time by the clock of the server, to a second. */
  now() {
    return Date.now() + this.#clockAheadMs
  }

  /** @param {Request} request */
  url({ path, query = {} }) {
    const pairs = Object.entries(query).flatMap(([name, values]) =>
      [values ?? []].flat().map((value) => `${name}=${encodeURIComponent(String(value).toWellFormed())}`),
    )
    return `${this.base}${path}${pairs.length > 0 ? `?${pairs.join("&")}` : ""}`
  }

  /** The same request as a command. It names the token, but does not contain it. @param {Request} request */
  curl(request) {
    const { method, headers = {}, body, query } = request
    const words = ["curl", ...(query?.["live"] ? ["-N"] : []), ...(method ? ["-X", method] : []), shellWord(this.url(request))]
    if (this.hasToken) words.push("-H", '"Authorization: Bearer $URSULA_TOKEN"')
    for (const [name, value] of Object.entries(headers)) words.push("-H", shellWord(`${name}: ${value}`))
    if (body) words.push("--data-raw", shellWord(body))
    return words.join(" ")
  }

  /**
   * A command of `ursula` for a bucket of this server. Each word stays text in a shell, and a name is never taken for an option.
   * @param {string} verb Such as `stream read`. @param {string} bucket @param {string} name @param {string[]} flags
   */
  command(verb, bucket, name, ...flags) {
    const options = [...flags, "--url", this.base.href.slice(0, -1), "--bucket", bucket]
    const words = name.startsWith("-") ? [...options, "--", name] : [name, ...options]
    return `ursula ${verb} ${words.map(shellWord).join(" ")}`
  }

  /**
   * Sends a request until it succeeds or is refused for good.
   * @param {Request} request
   * @param {AbortSignal} signal
   * @returns {Promise<Reply>}
   */
  async send(request, signal) {
    try {
      return await this.#sendUntilAnswered(request, signal)
    } finally {
      this.#repeated.delete(request)
    }
  }

  /** @param {Request} request @param {AbortSignal} signal @returns {Promise<Reply>} */
  async #sendUntilAnswered(request, signal) {
    const isRepeatable = request.isRepeatable ?? (request.method === undefined || request.method === "HEAD")
    for (let attempt = 0; ; attempt++) {
      const token = this.#token
      try {
        /** @type {Uint8Array[]} */
        const chunks = []
        const { status, headers } = await this.#exchange(request, signal, (chunk) => chunks.push(chunk))
        const bytes = join(chunks)
        return { status, headers, bytes, text: new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes) }
      } catch (error) {
        if (!(error instanceof ApiError)) throw error
        if (error.status === 401 && !request.isOptional) await this.#waitForToken(token, error, signal)
        else if (isRepeatable && (error.status === 0 || TEMPORARY.has(error.status))) await this.#backOff(request, error, attempt, signal)
        else throw error
      }
    }
  }

  /**
   * For responses without user data, whose numbers are small.
   * @param {Request} request
   * @param {AbortSignal} signal
   * @returns {Promise<any>}
   */
  async json(request, signal) {
    return JSON.parse((await this.send(request, signal)).text)
  }

  /**
   * Reads server-sent events until the response ends, for whatever reason. The caller decides where to continue.
   * @param {Request} request
   * @param {AbortSignal} signal
   * @param {(events: import("./events.js").ServerEvent[]) => void} receive
   */
  async listen(request, signal, receive) {
    const parser = new EventParser()
    const query = { ...request.query, heartbeat: this.#silence.heartbeat }
    try {
      await this.#exchange({ ...request, query }, signal, (chunk) => receive(parser.push(chunk)), parser)
    } finally {
      // After a cancellation, the next event stream belongs to another view.
      this.#silence.intervalMs = signal.aborted ? 0 : (parser.heartbeatMs ?? this.#silence.intervalMs)
    }
  }

  /**
   * @param {Request} request
   * @param {AbortSignal} signal
   * @param {(chunk: Uint8Array) => void} receive
   * @param {EventParser} [parser] Of an event stream.
   */
  async #exchange(request, signal, receive, parser) {
    while (this.#connections >= CONNECTIONS_MAX) await nextEvent(this, "released", signal)
    signal.throwIfAborted()
    const headers = new Headers(request.headers)
    // Lists and comparisons read many streams, which must not keep those alive.
    if (!isChange(request)) headers.set("Stream-Renew", "false")
    if (this.hasToken) headers.set("Authorization", `Bearer ${this.#token}`)
    const exchange = new AbortController()
    const abort = () => exchange.abort()
    /** @param {unknown} cause @returns {never} */
    const fail = (cause) => {
      signal.throwIfAborted()
      if (cause instanceof ApiError) throw cause
      throw new ApiError(0, "offline", "the server cannot be reached")
    }
    const onSilence = () => {
      this.#silence.onAlarm()
      this.#report("trouble", SILENT)
      abort()
    }
    const onTimeout = () => {
      this.#timedOutAt = performance.now()
      abort()
    }
    const isSlow = !request.method && performance.now() - this.#timedOutAt < AFTER_TIMEOUT_MS
    let cancelAlarm = setAlarm(isSlow ? SLOW_READ_MS : SILENCE_MAX_MS, onTimeout)
    /** @param {number} unanswered */
    const onRepeat = (unanswered) => {
      cancelAlarm()
      cancelAlarm = setAlarm(SLOW_READ_MS, onTimeout)
      if (unanswered > 1) this.#report("trouble", SILENT)
    }
    signal.addEventListener("abort", abort)
    this.#connections += 1
    try {
      const response = await this.#open(request, headers, exchange.signal, onRepeat).catch(fail)
      const aheadMs = Date.parse(response.headers.get("date") ?? "") - Date.now()
      this.#clockAheadMs = Math.abs(aheadMs) > 3000 ? aheadMs : 0
      if (!TEMPORARY.has(response.status)) this.#noteAnswer(request)
      if (!response.ok) throw ApiError.of(response.status, await response.text().catch(fail), response.headers)
      const reader = response.body?.getReader()
      for (;;) {
        const chunk = (await reader?.read().catch(fail))?.value
        signal.throwIfAborted()
        if (!chunk) return response
        cancelAlarm()
        receive(chunk)
        cancelAlarm = setAlarm(this.#silence.limitMs(parser?.heartbeatMs), onSilence)
      }
    } finally {
      cancelAlarm()
      signal.removeEventListener("abort", abort)
      abort()
      this.#connections -= 1
      this.dispatchEvent(new Event("released"))
    }
  }

  /**
   * @param {Request} request @param {Headers} headers @param {AbortSignal} ended
   * @param {(unanswered: number) => void} onRepeat
   */
  #open(request, headers, ended, onRepeat) {
    const { method = "GET", body = null, outlivesPage: keepalive = false } = request
    /** @param {AbortSignal} signal @param {RequestRedirect} redirect */
    const send = (signal, redirect = "follow") =>
      fetch(this.url(request), { method, headers, body, signal, keepalive, redirect, cache: "no-store" })
    if (isChange(request)) return change(request, (redirect) => send(ended, redirect))
    if (!isQuick(request)) return send(ended)
    return this.#silence.open(send, ended, onRepeat)
  }

  /** @param {string} refused @param {ApiError} error @param {AbortSignal} signal */
  async #waitForToken(refused, error, signal) {
    if (refused !== this.#token) return
    this.#report("tokenProblem", refused ? `The token was refused: ${error.message}.` : "This server needs a token.")
    await nextEvent(this, "token", signal)
  }

  /** @param {Request} request */
  #noteAnswer(request) {
    this.#repeated.delete(request)
    if (this.#repeated.size > 0) return

    if (this.tokenProblem === undefined) this.currentAt = this.now()
    this.#report("trouble", undefined)
  }

  /** @param {Request} request @param {ApiError} error @param {number} attempt @param {AbortSignal} signal */
  async #backOff(request, error, attempt, signal) {
    if (error.code !== "state_pending") {
      this.#repeated.add(request)
      this.#report("trouble", error.message)
    }

    await sleep(Math.max(error.retryAfterMs, Math.min(BACKOFF_MS.max, BACKOFF_MS.first * 2 ** attempt)), signal)
  }

  /** @param {"trouble" | "tokenProblem"} field @param {string | undefined} text */
  #report(field, text) {
    if (this[field] === text) return
    this[field] = text
    this.dispatchEvent(new Event("status"))
  }
}
