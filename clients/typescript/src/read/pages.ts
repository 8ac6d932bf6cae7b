// Lists of streams that come in pages.

import { malformed } from "../transport/errors.js"
import type { Requests } from "../transport/http.js"
import { parseObject } from "../transport/json.js"
import { query } from "../transport/sources.js"

/** A page of a list. */
export interface Page {
  streams: any[]
  folders?: string[]
  position?: string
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
