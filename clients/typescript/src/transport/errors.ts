// Errors of the library, and how responses and failures of `fetch` become errors. Knows no connection and no clock.

import { brand } from "./copies.js"

const RETRY_AFTER_MAX_MS = 86_400_000
/** Where the server names the type of a stream, in the errors for a request with another one. Only messages depend on this wording. */
const TYPE_IN_MESSAGE = /(?:has the type(?: of its source,)?|Content-Type is) (.+?)(?:: send this|: omit| there and) /

/** The advice of an error response: see docs/reference/errors.md of the server. */
export type Retry = "no" | "later" | "if_idempotent"

/** What a refusal says about the stream and the producer, in its headers or in the result of a line. */
export interface Reported {
  tail?: string
  /** The current epoch of the producer, and the number of its last accepted append. */
  epoch?: number
  seq?: number
  expectedSeq?: number
  retryAfterSeconds?: number
}

/** The member `error` of a response. */
export interface ErrorBody {
  code?: string
  message?: string
  retry?: string
  forks?: string[]
  /** The stream in another bucket that the reader of a missing one may mean. */
  namesake?: string
}

interface Details {
  status?: number
  retry?: Retry
  mayBeApplied?: boolean
  headers?: Headers
  reported?: Reported
  forks?: string[]
  cause?: unknown
}

/** Why an operation failed. The library has already repeated what is safe to repeat. */
export class UrsulaError extends Error {
  static {
    brand(this, "UrsulaError")
  }

  override readonly name = "UrsulaError"
  /** The code of the server, such as `stream_closed`, or one of this library, such as `unreachable`. */
  readonly code: string
  /** The status of the response, or 0 if there was none. */
  readonly status: number
  readonly retry: Retry
  /** Whether the operation may have been applied: look before you repeat it. */
  readonly mayBeApplied: boolean
  /** The headers of the response, such as `stream-earliest-offset`. */
  readonly headers: Headers
  /** What the server says about the stream and the producer. */
  readonly reported: Reported
  /** With `stream_has_forks`: up to 100 of the forks that the token may read or erase, as `bucket/stream`. */
  readonly forks: string[]

  constructor(code: string, message: string, details: Details = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause })
    this.code = code
    this.status = details.status ?? 0
    this.retry = details.retry ?? "no"
    this.mayBeApplied = details.mayBeApplied ?? this.retry === "if_idempotent"
    this.headers = details.headers ?? new Headers()
    this.reported = details.reported ?? reportedIn(this.headers)
    this.forks = details.forks ?? []
  }
}

/** A conditional append was refused, because the stream does not end at the offset of its condition. */
export class ConflictError extends UrsulaError {
  static {
    brand(this, "ConflictError")
  }

  /** Where the stream ends. */
  readonly tail: string

  constructor(code: string, message: string, details: Details = {}) {
    super(code, message, details)
    this.tail = this.reported.tail ?? ""
  }
}

/**
 * A handler throws or returns this to get its message again. That counts as an attempt, and never ends the worker.
 * It is a constant because the type `Retry` is the advice of an error.
 */
export const Retry = class extends Error {
  static {
    brand(this, "Retry")
  }

  override readonly name = "Retry"
  /** The pause before the next attempt, up to a day. The server chooses it by default. */
  readonly afterMs: number | undefined
  /** Descriptions and dead letters show this text. */
  readonly reason: string | undefined

  constructor(options: { afterMs?: number; reason?: string } = {}) {
    super("the handler asks for a retry")
    const { afterMs, reason, ...others } = options
    if (typeof options !== "object" || Object.keys(others).length > 0 || typeof (reason ?? "") !== "string") {
      throw new TypeError("`Retry` takes { afterMs }, and a string as `reason`")
    }

    this.reason = reason
    if (afterMs === undefined) return
    if (!Number.isFinite(afterMs) || afterMs < 0 || afterMs > RETRY_AFTER_MAX_MS) {
      throw new RangeError(`afterMs of a retry is from 0 to ${RETRY_AFTER_MAX_MS}, not ${afterMs}`)
    }
    this.afterMs = Math.ceil(afterMs)
  }
}

function reportedIn(headers: Headers): Reported {
  const number = (name: string) => {
    const text = headers.get(name) ?? ""
    return /^\d+$/.test(text) ? Number(text) : undefined
  }
  return {
    tail: headers.get("stream-next-offset") ?? undefined,
    epoch: number("producer-epoch"),
    seq: number("producer-seq"),
    expectedSeq: number("producer-expected-seq"),
    // Dates are ignored, because clocks differ.
    retryAfterSeconds: number("retry-after"),
  }
}

/** An error of the class that belongs to its code. */
function errorOf(code: string, message: string, details: Details): UrsulaError {
  return new (code === "offset_mismatch" ? ConflictError : UrsulaError)(code, message, details)
}

/** The same error with another message, or with other details. */
export function amended(error: UrsulaError, changes: Details & { message?: string }): UrsulaError {
  return errorOf(error.code, changes.message ?? error.message, { ...error, cause: error.cause, ...changes })
}

/** Names what is missing, instead of the server's advice to send a `PUT`. Its advice of another stream stays. */
export function located(body: ErrorBody, path: string, advice = ""): ErrorBody {
  if (body.code !== "stream_not_found" && body.code !== "SUBSCRIPTION_NOT_FOUND") return body

  const what = body.code === "stream_not_found" ? "stream" : "subscription"
  const message = body.namesake ? body.message : `the ${what} does not exist: ${path}`
  return { ...body, message: message + advice }
}

/** A handler for `catch`, which throws the error again with this outcome of the append. */
export function withOutcome(mayBeApplied: boolean): (cause: unknown) => never {
  return (cause) => {
    throw cause instanceof UrsulaError ? amended(cause, { mayBeApplied }) : cause
  }
}

export function isOneOf(error: unknown, codes: string[]): error is UrsulaError {
  return error instanceof UrsulaError && codes.includes(error.code)
}

/** A handler for `catch`, for which an error with one of these codes is no result instead of a failure. */
export function ignoring(...codes: string[]): (error: unknown) => undefined {
  return (error) => {
    if (isOneOf(error, codes)) return undefined
    throw error
  }
}

/** The error of a response that does not come from Ursula. */
export function foreign(status: number, headers: Headers): UrsulaError {
  const location = headers.get("location")
  if (location && status >= 300 && status < 400) {
    // 303 says that the request was handled.
    const details = { status, headers, mayBeApplied: status === 303 }
    return new UrsulaError("foreign_response", redirectText(`with status ${status} to ${location}`), details)
  }

  // A proxy has answered. Only a rate limit says that the server did not get the request.
  const retry = status === 429 ? "later" : status >= 500 || status === 408 ? "if_idempotent" : "no"
  return new UrsulaError("foreign_response", foreignText(status), { status, headers, retry })
}

function foreignText(status: number): string {
  if ([502, 503, 504].includes(status)) return `a proxy has reached no gateway, and answers with status ${status}`
  if ([414, 431].includes(status)) return `the request is too long for a proxy, which answers with status ${status}: raise its limit`
  return `the response with status ${status} does not come from Ursula: check the URL`
}

/** Throws unless a response has the status 204, which no page of a web server has. */
export function checkNoContent({ status, headers }: { status: number; headers: Headers }): void {
  if (status !== 204) throw foreign(status, headers)
}

/** The error of a change that `fetch` has taken elsewhere, or may have repeated as a GET. */
export function redirected({ status, headers, url, redirected: knowsAddress }: Response): UrsulaError {
  if (status >= 300 && status < 400) return foreign(status, headers)
  const text = redirectText(knowsAddress ? `to ${url}` : "to an address that `fetch` does not reveal")
  return new UrsulaError("foreign_response", text, { status, headers, mayBeApplied: true })
}

/** A query can contain secrets, such as the state of a login. */
function redirectText(where: string): string {
  return `the request was redirected ${where.split("?")[0]}: check the URL`
}

/** The error of a response that breaks the protocol. */
export function malformed(what: string, cause?: unknown): UrsulaError {
  return new UrsulaError("malformed_response", `the server sent ${what}`, { cause })
}

/** The error of a response that is not a success. */
export function refusal(status: number, headers: Headers, body: string): UrsulaError {
  return refusalOf(status, headers, errorIn(body))
}

export function refusalOf(status: number, headers: Headers, body: ErrorBody, reported?: Reported): UrsulaError {
  const { code, message, retry, forks } = body
  if (code === undefined) return foreign(status, headers)
  const isKnown = retry === "no" || retry === "later" || retry === "if_idempotent"
  const advice = isKnown ? { retry } : { mayBeApplied: true }
  return errorOf(code, withOwnOption(code, message ?? code), { status, headers, reported, forks, ...advice })
}

/** The server advises the header `Content-Type`, which programs set with an option. */
function withOwnOption(code: string, message: string): string {
  const type = TYPE_IN_MESSAGE.exec(message)?.[1]
  if (!type) return message

  const advice = `pass { type: ${JSON.stringify(type)} } to stream()`
  if (code === "stream_exists") return `${message}; ${advice}`
  if (code === "content_type_mismatch" || code === "fork_content_type_mismatch") return `the stream has the type ${type}: ${advice}`
  return message
}

export function errorIn(body: string): ErrorBody {
  try {
    return JSON.parse(body).error ?? {}
  } catch {
    return {}
  }
}

/** The error of a request without a complete response. `cause` is what `fetch` has thrown. */
export function lost(origin: string, cause: unknown): UrsulaError {
  if (cause instanceof UrsulaError) return cause
  return new UrsulaError("connection_lost", `no response from ${origin}: ${reasonOf(cause)}`, { cause, retry: "if_idempotent" })
}

function reasonOf(cause: unknown): string {
  const reason: any = (cause as Error)?.cause ?? cause
  return reason?.message || reason?.code || String(reason)
}

// Problems with certificates do not pass, and problems before a connection mean that nothing was sent.
const TLS = /CERT|SSL|TLS|SELF_SIGNED|EPROTO/
const UNREACHABLE = /ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH|CONNECT_TIMEOUT/

/** The error of a request that was not sent, if `cause` says so. In a browser it never does. */
export function unsent(origin: string, cause: unknown): UrsulaError | undefined {
  const code = String((((cause as Error)?.cause ?? cause) as { code?: unknown })?.code)
  if (TLS.test(code)) return new UrsulaError("tls", `no encrypted connection to ${origin}: ${reasonOf(cause)}`, { cause })
  if (!UNREACHABLE.test(code)) return undefined
  return new UrsulaError("unreachable", `cannot reach ${origin}: ${reasonOf(cause)}`, { cause, retry: "later" })
}
