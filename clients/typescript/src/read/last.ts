// The newest messages of a stream, from pages that go backwards.

import type { RequestOptions, Stream } from "../stream.js"
import { ignoring, malformed } from "../transport/errors.js"
import type { Answer } from "../transport/http.js"
import type { Position } from "../transport/position.js"
import type { Retries } from "../transport/retries.js"
import { checkStream, query, sourceFor } from "../transport/sources.js"
import type { Source } from "../transport/sources.js"
import { message, recordOf } from "./events.js"
import type { Message } from "./events.js"
import { filterQuery } from "./filter.js"
import type { Filter } from "./filter.js"
import { COUNT_MAX, boundOf, checkCount, hasMore, linesOf } from "./requests.js"

export interface LastOptions extends Filter, RequestOptions {
  /** Only messages before this offset or event. The first event of a result gives the page before it. */
  before?: Position
  /** Only messages before this time, offset or event. Not together with `before`. */
  until?: Position
}

/** The newest `count` messages that match, the oldest first. Fewer only if the stream has no more. */
export async function last<T, S>(stream: Stream<T, S>, count: number, options: LastOptions = {}): Promise<Message<T>[]> {
  return (await readLast<T>(sourceFor(stream, "stream"), count, options)).messages
}

/** The same, and the offset up to which the stream was searched. */
export async function readLast<T>(
  { http, path }: Source,
  count: number,
  options: LastOptions,
  retries: Retries = http.retries(options.signal),
): Promise<{ messages: Message<T>[]; next: string }> {
  checkCount("last", count, 1)
  const { before, until, signal } = options
  if (before !== undefined && until !== undefined) throw new TypeError("pass `before` or `until`, not both")
  const filter = filterQuery(options)
  let bound = boundOf(before ?? until)
  let left = count
  const ask = () => {
    const parameters = { last: Math.min(left, COUNT_MAX), [typeof bound === "number" ? "until" : "before"]: bound }
    const target = `${path}?format=records&${query(parameters)}${filter}`
    retries.reset()
    return retries.run(() => http.attempt(target, { signal, isHedged: !filter }, retries.connect()))
  }
  let answer: Answer | undefined = await ask()
  const next = checkStream(answer)
  const pages: Message<T>[][] = []
  while (answer) {
    const isLast = !hasMore(answer)
    const page = linesOf(answer.body).map((line) => message<T>(recordOf(line, http.options.bigInts)))
    if (page.length > 0) pages.push(page)
    left -= page.length
    if (isLast || left <= 0) break
    const start: string | null = answer.headers.get("stream-start-offset")
    if (start === null || start === bound) throw malformed("a page that does not lead to an earlier one")
    bound = start
    // What lay before the last page may have been trimmed meanwhile.
    answer = await ask().catch(ignoring("offset_gone"))
  }
  return { messages: pages.toReversed().flat(), next }
}
