// What a reader of many streams has received, by which it recognises repeats and gaps.

import type { RecordJson } from "./events.js"
import { Gaps, STREAMS_MAX } from "./gaps.js"
import type { OpenGaps } from "./gaps.js"

type Change = [kind: string, offset: string]

/** What a reader has of a stream after the last id. The server repeats those events after a reconnect. */
interface Mark {
  /** The end of the last message. */
  readonly next?: string
  readonly changes?: readonly Change[]
}

/**
 * What follows the id in a `resume`. The key `NAME` has the `next` of a mark. A line feed and `NAME` has its changes,
 * each as `KIND OFFSET;`.
 */
type Stored = Record<string, string> & { "\n"?: OpenGaps }

export class Received {
  /** The last message of each stream, oldest first. Those from a `resume` have no time. */
  readonly #last = new Map<string, { next: string; time?: string }>()
  readonly #gaps: Gaps
  #marks = new Map<string, Mark>()
  /** Every value of the marks, so that an event needs no copy of them. */
  #history: [string, Mark][] = []
  /** The marks of earlier connections that this one has not repeated yet. */
  #awaited = new Map<string, Mark>()

  constructor(stored: Stored) {
    // No destructuring: esbuild minifies this key in a pattern to invalid code.
    this.#gaps = new Gaps(stored["\n"])
    for (const [key, text] of Object.entries<string>(stored)) {
      if (key === "\n") continue
      if (key.startsWith("\n")) {
        const changes = text.split(";").slice(0, -1)
        this.#mark(key.slice(1), { changes: changes.map((change) => change.split(" ") as Change) })
      } else {
        this.#last.set(key, { next: text })
        this.#mark(key, { next: text })
      }
    }
  }

  /** Adds where to continue, which is computed only if it is needed. */
  resume<E extends object>(event: E, last: string | Date): E & { resume: string } {
    const history = this.#history
    const count = history.length
    const gaps = this.#gaps.stored
    return {
      ...event,
      get resume() {
        const marks = encode(new Map(history.slice(0, count)), gaps)
        return (last instanceof Date ? last.toISOString() : last) + marks
      },
    }
  }

  /** Begins a connection. */
  open(): void {
    this.#awaited = new Map(this.#marks)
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
    const deletion = this.#awaited.get(stream)?.changes?.find(([kind]) => kind === "deleted")
    if (deletion && next <= deletion[1]) return false
    const last = this.#last.get(stream)
    const isNew = !last || next > last.next || time > (last.time ?? time)
    if (isNew || next === last.next) this.#awaitOnly(stream, { next: "" })
    if (isNew) {
      this.#last.delete(stream)
      this.#last.set(stream, { next, time })
      if (this.#last.size > STREAMS_MAX) this.#last.delete(this.#last.keys().next().value!)
      this.#mark(stream, { next })
    }
    return isNew
  }

  /** Whether a new message is the first one after messages that were trimmed before they arrived. */
  afterTrim(stream: string, offset: string, isFiltered: boolean): boolean {
    const end = this.#gaps.close(stream)
    // With a filter, the first match can come any number of messages after the gap.
    return end !== "" && (isFiltered || offset <= end)
  }

  /** Returns whether a change is new. Of the changes that the program does not want, only deletions need a mark. */
  change(kind: string, stream: string, offset: string, isWanted?: boolean): boolean {
    if (kind !== "trimmed") this.#gaps.close(stream)
    else if (offset > (this.#last.get(stream)?.next ?? "")) this.#gaps.open(stream, offset)
    const awaited = this.#awaited.get(stream)?.changes ?? []
    const repeated = awaited.find((change) => change[0] === kind && change[1] === offset)
    if (repeated) {
      this.#awaitOnly(stream, { changes: awaited.filter((change) => change !== repeated) })
      return false
    }
    if (kind === "deleted") {
      this.#last.delete(stream)
      this.#awaitOnly(stream, { next: "" })
      this.#mark(stream, { next: "" })
    }
    if (kind === "deleted" || isWanted) {
      const earlier = this.#marks.get(stream)?.changes ?? []
      this.#mark(stream, { changes: [...earlier, [kind, offset]] })
    }
    return true
  }

  #mark(stream: string, update: Mark): void {
    const mark = { ...this.#marks.get(stream), ...update }
    this.#marks.set(stream, mark)
    this.#history.push([stream, mark])
  }

  /** Replaces a part of an awaited mark with what is left of it. */
  #awaitOnly(stream: string, update: Mark): void {
    if (!this.#awaited.has(stream)) return
    const mark = { ...this.#awaited.get(stream), ...update }
    if (mark.next || mark.changes?.length) this.#awaited.set(stream, mark)
    else this.#awaited.delete(stream)
  }
}

/** The text of `Stored`, which is empty if the id is enough. */
function encode(marks: Map<string, Mark>, gaps?: OpenGaps): string {
  const entries: [string, string | OpenGaps][] = gaps ? [["\n", gaps]] : []
  for (const [stream, { next, changes }] of marks) {
    if (next) entries.push([stream, next])
    if (changes?.length) entries.push([`\n${stream}`, changes.map(([kind, offset]) => `${kind} ${offset};`).join("")])
  }
  return entries.length ? JSON.stringify(Object.fromEntries(entries)) : ""
}
