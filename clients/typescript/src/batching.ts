// What programs import from `ursula-client`, and pages from `ursula-client/batching`: `index.ts` with a client whose writers share
// requests. Pages seldom write to many streams at once, so their bundle goes without that.

import { Ursula } from "./client.js"
import { unsent } from "./errors.js"
import type { ClientOptions } from "./http.js"
import { BatchingHttp } from "./sender.js"
import { reportAtExit } from "./unstored.js"

export * from "./index.js"

/**
 * A client for the server at `url`. A path in the URL is a bucket, such as `https://streams.example.com/shop`, the prefix of a
 * proxy, or both: the client asks the server. Without a bucket, streams are in the bucket `default`.
 */
export function ursula(url: string | URL, options: ClientOptions = {}): Ursula {
  const fetchOrExplain: typeof fetch = async (input, init) => {
    try {
      return await (options.fetch ?? fetch)(input, init)
    } catch (cause) {
      throw unsent(http.address.origin, cause) ?? cause
    }
  }
  reportAtExit()
  const http: BatchingHttp = new BatchingHttp(url, { ...options, fetch: fetchOrExplain })
  return new Ursula(http)
}
