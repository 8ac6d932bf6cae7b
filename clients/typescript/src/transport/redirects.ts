// Sends a change so that its response answers it. Decides no retry.
//
// After 301, 302 or 303, `fetch` repeats a change as a GET, whose response can look like a success. So this file follows
// redirects by itself, and only those that keep the method. A browser hides the status and the address of a redirect, and
// the `fetch` of a program may follow it unasked. Then the response must show that it is not that of a read.

import { malformed, redirected } from "./errors.js"

type Fetch = (url: string, init: RequestInit) => Promise<Response>

/** As with `fetch`. */
const REDIRECTS_MAX = 20

export function keepsMethod(status: number): boolean {
  return status === 307 || status === 308
}

/** Fails unless the gateway has answered a change of settings, and not the GET after a redirect. @throws UrsulaError */
export function checkApplied(headers: Headers): void {
  if (!headers.has("settings-applied")) throw malformed("no `Settings-Applied`, so the change may not be applied")
}

export class Redirects {
  /** Whether the browser has followed a redirect. Later changes need no first attempt, which a closing page cannot await. */
  #browserFollows = false

  /** The response to a change, or a redirect that it must not follow. */
  async send(fetch: Fetch, url: string, init: RequestInit): Promise<Response> {
    for (let count = 0; ; count += 1) {
      const response = await this.#sendOnce(fetch, url, init)
      if (isOfRead(response)) throw redirected(response)

      const location = nextLocation(response, init)
      if (!location) return response
      if (count === REDIRECTS_MAX) throw redirected(response)
      await response.arrayBuffer()

      const next = new URL(location, url)
      if (next.origin !== new URL(url).origin) init = withoutToken(init)
      url = next.href
    }
  }

  async #sendOnce(fetch: Fetch, url: string, init: RequestInit): Promise<Response> {
    if (this.#browserFollows) return fetch(url, init)
    const response = await fetch(url, { ...init, redirect: "manual" })
    if (response.type !== "opaqueredirect") return response

    const followed = await fetch(url, init).catch(() => Promise.reject(redirected(response)))
    this.#browserFollows = true
    return followed
  }
}

/** Whether the server has answered a GET: with a page of a stream, with a snapshot, or by refusing the method. */
function isOfRead({ ok, status, headers, redirected: wasRedirected }: Response): boolean {
  if (!ok) return wasRedirected && status === 405
  if (headers.has("stream-up-to-date") || headers.has("repr-digest")) return true

  // A page can end before the tail. Some proxies also give an `ETag` to the empty response to a change.
  const hasContent = status === 200 && headers.get("content-length") !== "0"
  return hasContent && headers.has("etag") && headers.has("stream-next-offset")
}

/** Where the change must be sent next, if this response does not settle it. */
function nextLocation(response: Response, { method }: RequestInit): string | null {
  const { status, headers } = response
  if (keepsMethod(status)) return headers.get("location")

  // Buckets and subscriptions answer a GET with their settings. A change of them is safe to repeat.
  const isJson = status === 200 && headers.get("content-type") === "application/json"
  const hasSettings = isJson && (method === "PUT" || method === "PATCH") && !headers.has("stream-next-offset")
  return response.redirected && hasSettings && !headers.has("settings-applied") ? response.url : null
}

function withoutToken(init: RequestInit): RequestInit {
  const headers = new Headers(init.headers)
  headers.delete("authorization")
  return { ...init, headers }
}
