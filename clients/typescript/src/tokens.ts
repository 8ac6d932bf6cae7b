// The access token of a client: fixed, or from a function. Keeps only what can be sent, and never retries by itself.

import { Connection } from "./connection.js"
import { UrsulaError } from "./errors.js"
import { CALL_MAX_MS, CALL_MIN_MS } from "./limits.js"

export type TokenSource = string | (() => string | Promise<string>)

/** RFC 6750, section 2.1. The empty string means an anonymous request. */
const TOKEN = /^([\w.~+/-]+=*)?$/

export class Tokens {
  #current: Promise<string | undefined> | undefined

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
    if (this.#current) return this.#current
    const token = this.#next()
    token.catch(() => this.forget(token))
    return (this.#current = token)
  }

  /** The next request gets a new token, unless another request has already asked for one. */
  forget(token: Promise<string | undefined> | undefined): void {
    if (this.#current === token) this.#current = undefined
  }

  async #next(): Promise<string | undefined> {
    const { source } = this
    if (typeof source !== "function") return source?.trim()
    const limitMs = Math.min(Math.max(this.patienceMs, CALL_MIN_MS), CALL_MAX_MS)
    try {
      const result: unknown = await new Connection().within(limitMs, Promise.resolve(source()))
      if (typeof result === "string" && TOKEN.test(result.trim())) return result.trim()
      // The result stays out of the message, because it may contain a secret.
      throw new Error("the function returned something else, such as an error page")
    } catch (cause) {
      throw new UrsulaError("token_unavailable", `there is no access token: ${cause}`, { cause, retry: "later" })
    }
  }
}
