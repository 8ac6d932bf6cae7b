// What a stream has ever contained, and the rules by which the model test judges writers and readers. Uses no client library.
import assert from "node:assert/strict"

import type { Event } from "ursula-client"

const START = "0000000000000000_0000000000000000"

/** A message as the server has it. Every message is another number. */
interface Stored {
  offset: string
  next: string
  data: number
}

/** One call that appends. */
export interface Call {
  /** The writer or the stream handle. */
  source: string
  messages: number[]
  ifMatch?: string
  /** `unknown` stands for an error with `mayBeApplied`, and for a cancellation. */
  outcome?: "stored" | "refused" | "unknown"
  next?: string
  /** That of a conflict. */
  tail?: string
}

/** The events of one reader over all its connections. After `restart`, an error has told it of a gap. */
export type Trace = (Event<number, string> | "restart")[]

export class History {
  /** The messages of each incarnation of the stream, with the trimmed ones. */
  readonly #lives: Stored[][] = [[]]

  constructor(private readonly url: string) {}

  get current(): Stored[] {
    return this.#lives.at(-1)!
  }

  /** Adds what the stream has received. It must be called before anything is removed. */
  async capture(): Promise<void> {
    const response = await fetch(`${this.url}?format=records&offset=${this.current.at(-1)?.next ?? "-1"}`)
    const lines = (await response.text()).split("\n").filter(Boolean)
    if (response.status === 404) return
    assert.equal(response.status, 200, lines[0])
    this.current.push(...lines.map((line) => JSON.parse(line)))
  }

  /** Notes that the stream is gone. */
  end(): void {
    this.#lives.push([])
  }

  checkCalls(calls: Call[]): void {
    for (const call of calls) this.#checkCall(call)
    for (const life of this.#lives) {
      const messages = life.map(({ data }) => data)
      assert.equal(new Set(messages).size, messages.length, `a message is stored twice: ${messages}`)
      for (const source of new Set(calls.map((call) => call.source))) {
        const sent = calls.filter((call) => call.source === source && call.outcome === "stored").flatMap((call) => call.messages)
        const kept = messages.filter((message) => sent.includes(message))
        assert.deepEqual(kept, sent.filter((message) => kept.includes(message)), `the order of ${source}`)
      }
    }
    const stopped = new Set<string>()
    for (const { source, messages } of calls.filter((call) => call.source.startsWith("writer"))) {
      if (!this.#lives.flat().some(({ data }) => data === messages[0])) stopped.add(source)
      else assert.ok(!stopped.has(source), `${source} has stored ${messages} after a hole`)
    }
  }

  #checkCall(call: Call): void {
    const { messages, ifMatch, outcome, next = "" } = call
    const what = JSON.stringify(call)
    // The first offset of a name's first stream also means the start of every later one.
    const condition = ifMatch === "start" ? START : ifMatch
    const copies = this.#lives.flatMap((life) => {
      const at = life.findIndex(({ data }) => messages.includes(data))
      return at < 0 ? [] : [{ at, life, stored: life.slice(at, at + messages.length) }]
    })
    assert.ok(outcome, `no outcome is reported: ${what}`)
    if (outcome === "refused") assert.deepEqual(copies, [], `refused, but stored: ${what}`)
    for (const { at, life, stored } of copies) {
      assert.deepEqual(stored.map(({ data }) => data), messages, `not one append: ${what}`)
      assert.ok(!life.some((message) => message.next === call.tail), `in conflict with itself: ${what}`)
      if (ifMatch) assert.ok(condition === START ? at === 0 : stored[0]?.offset === ifMatch, `against its condition: ${what}`)
    }
    if (outcome !== "stored") return
    const ends = copies.map(({ stored }) => stored.at(-1)!.next)
    assert.ok(ends.length > 0, `reported as stored, but lost: ${what}`)
    const isRight = ifMatch ? next === condition || ends.includes(next) : ends.some((end) => end <= next)
    assert.ok(isRight, `the wrong offset: ${what}`)
  }

  /** The place of the message before an offset, or -1. Numbers of incarnations wrap around, so their offsets have no order. */
  #rank(offset: string | undefined): number {
    return this.#lives.flat().findIndex(({ next }) => next === offset)
  }

  /** The reader has read the messages with a text up to the end of the closed stream. A snapshot has its own offset as data. */
  checkReader(trace: Trace, text = ""): void {
    let position: string | undefined
    for (const event of trace) {
      const what = `${JSON.stringify(event)} after ${position}`
      if (event === "restart") {
        position = undefined
        continue
      }
      if (event.kind === "snapshot") {
        assert.ok(event.data === event.next && this.#rank(event.next) > this.#rank(position), `a wrong snapshot: ${what}`)
      } else {
        const isIt = ({ offset, next, data }: Stored) => offset === event.offset && next === event.next && data === event.data
        const matches = ({ data }: Stored) => `${data}`.includes(text)
        const life = this.#lives.find((life) => life.some(isIt))
        assert.ok(life, `never stored: ${what}`)
        const from = position ? life.findIndex(({ offset }) => offset === position) : 0
        const isNext = from >= 0 && life.slice(from).filter(matches).findIndex(isIt) === 0
        assert.ok(matches(event) && (isNext || (!position && event.afterTrim)), `a gap or a repeat: ${what}`)
      }
      position = event.next
    }
    assert.equal(position, this.current.at(-1)?.next, "the reader reaches the end")
  }
}
