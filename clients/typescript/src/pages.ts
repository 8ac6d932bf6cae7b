// Queries, and lists of streams that come in pages.

import { malformed } from "./errors.js"
import type { Http } from "./http.js"
import { parseObject } from "./json.js"

/** The entries of all pages. `path` ends with `?` or `&`. */
export async function* pages(http: Http, path: string, prefix: string, signal?: AbortSignal): AsyncGenerator<any, void> {
  let after: string | undefined
  do {
    const { body } = await http.send(path + query({ prefix, after }), { signal })
    const page: { streams: unknown[]; next?: string } = parseObject(body)
    if (!Array.isArray(page.streams)) throw malformed("no list of streams")
    if (page.next !== undefined && page.next === after) throw malformed("a list that does not advance")
    yield* page.streams
    after = page.next
  } while (after !== undefined)
}

/** The parameters that have a value, also an empty one. `null` is no value, and must not become a name. */
export function query(parameters: Record<string, string | boolean | undefined>): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== null)
  return given.map(([name, value]) => `${name}=${encodeURIComponent(value!)}`).join("&")
}
