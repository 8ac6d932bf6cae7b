// Names of streams in URLs.

import type { Source } from "./http.js"

/** Where the stream of this name is. @throws RangeError for names that a URL cannot contain */
export function sourceOf<H>(http: H, name: string): Source<H> {
  // For a missing stream, the server takes a plain `/state` at the end for a request for a folded state.
  return { http, path: `/${encodeName(name).replace(/\/state$/, "/%73tate")}` }
}

/** @throws RangeError for names that a URL cannot contain */
export function encodeName(name: string): string {
  const segments = name.split("/")
  // Clients remove such segments from a URL, so the request would reach another stream.
  if (segments.some((segment) => ["", ".", ".."].includes(segment))) {
    throw new RangeError(`${JSON.stringify(name)} has an empty segment, "." or ".."`)
  }
  if (segments[0] === "__ds" || /\/(snapshot(\/[^/]+)?|bootstrap)$/.test(name)) {
    throw new RangeError(`${JSON.stringify(name)} is the address of something else than a stream`)
  }
  return segments.map(encodeURIComponent).join("/")
}
