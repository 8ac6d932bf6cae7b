// Queries, and lists of streams that come in pages.

import { malformed } from "./errors.js"
import type { Requests } from "./http.js"
import { parseObject } from "./json.js"

/** A page of a list. */
export interface Page {
  streams: any[]
  folders?: string[]
  next?: string
}

/** All pages. `path` ends with `?` or `&`. */
export async function* pages(http: Requests, path: string, prefix?: string, signal?: AbortSignal): AsyncGenerator<Page, void> {
  let after: string | undefined
  do {
    const { body } = await http.send(path + query({ prefix, after }), { signal })
    const page: Page = parseObject(body, http.options.bigInts)
    if (!Array.isArray(page.streams)) throw malformed("no list of streams")
    if (page.next !== undefined && page.next === after) throw malformed("a list that does not advance")
    yield page
    after = page.next
  } while (after !== undefined)
}

/** The parameters that have a value, also an empty one. `null` is no value, and must not become a name. */
export function query(parameters: Record<string, string | number | boolean | undefined>): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== null)
  return given.map(([name, value]) => `${name}=${encodeURIComponent(value!)}`).join("&")
}
