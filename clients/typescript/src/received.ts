// What a reader of many streams has received, by which it recognises repeats and gaps.

import type { RecordJson } from "./events.js"

/** Streams whose last message is remembered, because the server may repeat messages after a reconnect. */
const SEEN_MAX = 100_000

/**
 * After a reconnect the server repeats the events after its last id, so a `resume` has marks of them. The mark of a stream is the
 * end of its last message. That of a line feed and the stream lists its changes.
 */
type Marks = [string, string][]

export class Received {
  /** The last message of each stream. Those from a `resume` have no time. */
  readonly #last = new Map<string, { next: string; time?: string }>()
  /** Where streams begin that were trimmed beyond their last message. */
  readonly #gaps = new Map<string, string>()
  #marks: Map<string, string>
  /** Every value of the marks, so that an event needs no copy of them. */
  #history: Marks
  /** The marks of earlier connections that this one has not repeated yet. */
  #awaited = new Map<string, string>()

  constructor(marks: Marks) {
    this.#marks = new Map(marks)
    this.#history = marks
    for (const [stream, next] of marks) this.#last.set(stream, { next })
  }

  /** Adds where to continue, which is computed only if it is needed. */
  resume<E extends object>(event: E, last: string | Date): E & { resume: string } {
    const history = this.#history
    const count = history.length
    return {
      ...event,
      get resume() {
        const marks = count ? JSON.stringify(Object.fromEntries(history.slice(0, count))) : ""
        return (last instanceof Date ? last.toISOString() : last) + marks
      },
    }
  }

  /** Begins a connection. */
  open(): void {
    this.#awaited = new Map([...this.#marks].filter(([, mark]) => mark))
  }

  /** An id covers the events of its connection. Those of other groups may still be repeated after it. */
  pass(): void {
    this.#marks = new Map(this.#awaited)
    this.#history = [...this.#marks]
  }

  /** Expects no further repeats. */
  clear(): void {
    this.#awaited.clear()
  }

  /** Deletions are unknown, so an offset without a time proves nothing. */
  skip(): void {
    for (const [stream, { time }] of this.#last) if (time === undefined) this.#last.delete(stream)
    this.#awaited.clear()
  }

  /** Returns whether a message is new. One with an old offset and a later time is of a new stream with the same name. */
  add(stream: string, { next, time = "" }: RecordJson): boolean {
    const deletion = this.#awaited.get(`\n${stream}`)?.match(/deleted (.*?);/)
    if (deletion && next <= deletion[1]!) return false
    const last = this.#last.get(stream)
    const isNew = !last || next > last.next || time > (last.time ?? time)
    if (isNew || next === last.next) this.#awaited.delete(stream)
    if (isNew) {
      remember(this.#last, stream, { next, time })
      this.#mark(stream, next)
    }
    return isNew
  }

  /** Whether a new message is the first one after messages that were trimmed before they arrived. */
  afterTrim(stream: string, offset: string): boolean {
    const gap = this.#gaps.get(stream)
    return this.#gaps.delete(stream) && gap === offset
  }

  /** Returns whether a change is new. Of the changes that the program does not want, only deletions need a mark. */
  change(kind: string, stream: string, offset: string, isWanted?: boolean): boolean {
    if (kind === "deleted") this.#gaps.delete(stream)
    if (kind === "trimmed" && offset > (this.#last.get(stream)?.next ?? "")) remember(this.#gaps, stream, offset)
    const key = `\n${stream}`
    const mark = `${kind} ${offset};`
    const awaited = this.#awaited.get(key)
    if (awaited?.includes(mark)) {
      if (awaited === mark) this.#awaited.delete(key)
      else this.#awaited.set(key, awaited.replace(mark, ""))
      return false
    }
    if (kind === "deleted") {
      this.#last.delete(stream)
      this.#awaited.delete(stream)
      this.#mark(stream, "")
    }
    if (kind === "deleted" || isWanted) this.#mark(key, (this.#marks.get(key) ?? "") + mark)
    return true
  }

  #mark(key: string, mark: string): void {
    this.#marks.set(key, mark)
    this.#history.push([key, mark])
  }
}

/** Stores a value as the newest, and forgets the oldest beyond the limit. */
function remember<V>(streams: Map<string, V>, stream: string, value: V): void {
  streams.delete(stream)
  streams.set(stream, value)
  if (streams.size > SEEN_MAX) streams.delete(streams.keys().next().value!)
}
