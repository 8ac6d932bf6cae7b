// The access token of a client: fixed, or from a function. Keeps only what can be sent, and never retries by itself.

import { Connection } from "./connection.js"
import { UrsulaError } from "./errors.js"
import { isolatesRequests } from "./runtime.js"

/** The time that a token function may take: the patience of the client, within these limits. */
const CALL_MIN_MS = 1000
const CALL_MAX_MS = 30_000
/** A token is replaced so long before its end, or after half of its time if that is later. */
const REFRESH_AHEAD_MS = 60_000
/** The least time between such early calls of a token function. */
const REFRESH_GAP_MS = 1000

export type TokenSource = string | (() => string | Promise<string>)

/** RFC 6750, section 2.1. The empty string means an anonymous request. */
const TOKEN = /^([\w.~+/-]+=*)?$/

export class Tokens {
  #current: Promise<string | undefined> | undefined
  /** When the current token ends, and from when a request fetches the next one. */
  #endsAt = Infinity
  #refreshAt = Infinity

  /** @throws RangeError for a fixed token that a header cannot contain */
  constructor(
    private readonly source: TokenSource | undefined,
    private readonly patienceMs: number,
  ) {
    if (typeof source === "string" && /[^ -~]/.test(source.trim())) {
      throw new RangeError("the token cannot be sent: it has a line break, or a character that is not ASCII")
    }
  }

  /** The token for a request. Concurrent requests share one call of the function. */
  get(): Promise<string | undefined> {
    if (isolatesRequests()) return this.#getAlone()
    if (this.#current && Date.now() >= this.#refreshAt) void this.#refresh(this.#current)
    if (this.#current) return this.#current
    const token = this.#next()
    token.catch(() => this.forget(token))
    return (this.#current = token)
  }

  /** The same without waiting for the call of another request: a token is shared only after it has arrived. */
  #getAlone(): Promise<string | undefined> {
    const old = this.#current
    if (old && Date.now() < this.#refreshAt) return old
    const token = this.#next().catch((error) => {
      if (!old) throw error
      this.#plan(this.#endsAt - Date.now())
      return old
    })
    token.then(() => (this.#current = token)).catch(() => {})
    return token
  }

  /** The next request gets a new token, unless another request has already asked for one. */
  forget(token: Promise<string | undefined> | undefined): void {
    if (this.#current === token) this.#current = undefined
  }

  /** Fetches the next token while requests use the old one. If that has ended, they wait for a moment. */
  async #refresh(old: Promise<string | undefined>): Promise<void> {
    const hasEnded = Date.now() >= this.#endsAt
    const fresh = this.#next()
    const meanwhile = hasEnded ? new Connection().within(CALL_MIN_MS, fresh).catch(() => old) : old
    this.#current = meanwhile
    try {
      const isNew = (await fresh) !== (await meanwhile)
      if (isNew && this.#current === meanwhile) this.#current = fresh
    } catch {
      if (this.#current === meanwhile) this.#plan(this.#endsAt - Date.now())
    }
  }

  #plan(leftMs: number): void {
    const now = Date.now()
    this.#endsAt = now + leftMs
    this.#refreshAt = now + Math.max(leftMs - REFRESH_AHEAD_MS, leftMs / 2, REFRESH_GAP_MS)
  }

  async #next(): Promise<string | undefined> {
    const { source } = this
    if (typeof source !== "function") return source?.trim()
    this.#refreshAt = Infinity
    const limitMs = Math.min(Math.max(this.patienceMs, CALL_MIN_MS), CALL_MAX_MS)
    try {
      const result: unknown = await new Connection().within(limitMs, Promise.resolve(source()))
      if (typeof result === "string" && TOKEN.test(result.trim())) {
        this.#plan(timeLeftMs(result))
        return result.trim()
      }
      // The result stays out of the message, because it may contain a secret.
      throw new Error("the function returned something else, such as an error page")
    } catch (cause) {
      throw new UrsulaError("token_unavailable", `there is no access token: ${cause}`, { cause, retry: "later" })
    }
  }
}

/** How long a JWT lasts from now. Infinite if only a refusal of the server can tell. */
function timeLeftMs(token: string): number {
  try {
    const [, claims = ""] = token.split(".")
    const { exp, iat } = JSON.parse(atob(claims.replaceAll("-", "+").replaceAll("_", "/")))
    const lifetimeMs = exp > iat ? (exp - iat) * 1000 : Infinity
    const leftMs = exp * 1000 - Date.now()
    // If a new token has ended, or has more than its lifetime left, the local clock is wrong.
    return leftMs > 0 && leftMs < lifetimeMs ? leftMs : lifetimeMs
  } catch {
    return Infinity
  }
}
