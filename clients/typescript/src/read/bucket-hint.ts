// Tells a live reader that waits for `demo/hello` in the default bucket that the bucket `demo` has a stream `hello`.
// It only warns: a name keeps its meaning, and the reader keeps waiting.

import type { Requests } from "../transport/http.js"

/** A stream that a writer is about to create appears sooner, so most readers send no further request. */
const HINT_AFTER_MS = 3000
/** The path of a stream whose first folder can be the name of a bucket. `/v1/stream/NAME` is in the default bucket. */
const IN_FOLDER = /^\/(?!v1\/)([a-z0-9_-]+)\/(.+)/

/** Begins the wait for the stream at `path`, which sends at most one request. Returns a function that ends the wait. */
export function hintAtBucket(http: Requests, path: string): () => void {
  const [, bucket, encodedRest] = IN_FOLDER.exec(path) ?? []
  if (!bucket || !encodedRest || http.address.hasChosenBucket) return () => {}

  const stop = new AbortController()
  const warn = async () => {
    // Below the root of the server, the same path begins with a bucket.
    if (!(await http.hasStream(path, stop.signal))) return

    const rest = decodeURIComponent(encodedRest)
    console.warn(
      `ursula: still waiting for the stream ${JSON.stringify(`${bucket}/${rest}`)} in the bucket default. ` +
        `The bucket "${bucket}" has a stream ${JSON.stringify(rest)}: ` +
        `to read that one, use ursula(url, { bucket: "${bucket}" }).stream(${JSON.stringify(rest)})`,
    )
  }
  const timer = setTimeout(warn, HINT_AFTER_MS)

  return () => {
    clearTimeout(timer)
    stop.abort()
  }
}
