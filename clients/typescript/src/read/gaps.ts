// Streams that were trimmed beyond their last received message. In doubt it reports a gap; it never hides one.

/** Gaps that a position lists. */
const LISTED_MAX = 64
/** Streams in each collection of a reader. */
export const STREAMS_MAX = 100_000

/** The gaps that no message has followed yet, as a position has them. */
export interface OpenGaps {
  listed: [stream: string, end: string][]
  /** Unless it is empty, any stream may have a gap that ends at this offset or before it. */
  unlisted: string
}

export class Gaps {
  readonly #listed = new Map<string, string>()
  #unlisted: string
  /** No gap ends after this offset. */
  #highest: string
  /** Streams that have no unlisted gap. */
  readonly #settled = new Set<string>()
  /** Events share this value until the gaps change. */
  stored: OpenGaps | undefined

  constructor(stored?: OpenGaps) {
    this.stored = stored
    this.#unlisted = stored?.unlisted ?? ""
    this.#highest = this.#unlisted
    for (const [stream, end] of stored?.listed ?? []) this.open(stream, end)
  }

  open(stream: string, end: string): void {
    // A reader that is behind can learn of a later trim first.
    if (end > (this.#listed.get(stream) ?? "")) this.#listed.set(stream, end)
    if (end > this.#highest) this.#highest = end
    if (this.#listed.size > STREAMS_MAX) {
      this.#unlisted = this.#highest
      this.#listed.clear()
      this.#settled.clear()
    }
    this.#store()
  }

  /** Forgets the gap of a stream. Returns its last possible end, or an empty text if there was none. */
  close(stream: string): string {
    const end = this.#listed.get(stream) ?? ""
    if (this.#listed.delete(stream)) this.#store()
    if (!this.#unlisted || this.#settled.has(stream)) return end
    if (this.#settled.size >= STREAMS_MAX) this.#settled.clear()
    this.#settled.add(stream)
    return end > this.#unlisted ? end : this.#unlisted
  }

  #store(): void {
    if (this.#listed.size > LISTED_MAX) this.stored = { listed: [], unlisted: this.#highest }
    else if (this.#listed.size || this.#unlisted) this.stored = { listed: [...this.#listed], unlisted: this.#unlisted }
    else this.stored = undefined
  }
}
