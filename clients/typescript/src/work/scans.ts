// Searches the part of a stream that follows a message. The server filters, so tokens never reach the worker.

import type { Message } from "../read/events.js"
import { filterQuery } from "../read/filter.js"
import { read } from "../read/reader.js"
import { adding } from "../read/requests.js"
import type { Requests } from "../transport/http.js"
import { sourceOf } from "../transport/sources.js"
import { hasFields } from "./task.js"
import type { Fields, Task } from "./task.js"

/** A client that reads only messages with these fields, or with similar values, such as "1" for 1. */
export function filtered(http: Requests, fields: Fields): Requests {
  const pointerOf = (name: string) => `/${name.replaceAll("~", "~0").replaceAll("/", "~1")}`
  const where = Object.fromEntries(Object.entries(fields).map(([name, value]) => [pointerOf(name), value]))
  return adding(http, filterQuery({ where }))
}

/** Each search continues where the last complete one has ended. */
export class Scan {
  position: string
  readonly #stream: string

  constructor(
    private readonly http: Requests,
    task: Task,
    private readonly fields: Fields,
  ) {
    this.position = task.next
    this.#stream = task.stream
  }

  /** The messages with the fields up to the tail. */
  async *matches(signal: AbortSignal): AsyncGenerator<Message<any>, void> {
    const source = sourceOf(filtered(this.http, this.fields), this.#stream)
    const events = read<unknown, never>(source, { from: this.position, signal })
    try {
      for (;;) {
        const { done, value } = await events.next()
        if (done) {
          this.position = value.next
          return
        }
        if (hasFields(value.data, this.fields)) yield value
      }
    } finally {
      await events.return({ next: this.position, isClosed: false })
    }
  }
}
