// Stores a value that exceeds an append as parts, and joins them again. The modules for agent frameworks share it.
//
// Each part is appended on the condition that it follows the one before, and a value counts only with its last part. So a writer
// that fails or is interrupted leaves nothing that a reader takes for a change.

import { UrsulaError } from "../transport/errors.js"
import { toJson } from "../transport/json.js"

/** The texts of the parts 0 to `count - 1` are the JSON of the value. */
export interface Part {
  number: number
  count: number
  text: string
}

/** UTF-8 can triple it. */
const PART_LENGTH = 2 << 20
/** Readers hold all parts in memory. */
export const VALUE_LENGTH_MAX = 64 << 20

export function tooLarge(what: string, length: number): UrsulaError {
  return new UrsulaError("body_too_large", `${what} has at most 64 Mi characters of JSON, not ${length}`, { status: 413 })
}

/** @param what names the value in an error */
export function split(what: string, value: unknown): Part[] {
  const json = toJson(value, false)
  if (json.length > VALUE_LENGTH_MAX) throw tooLarge(what, json.length)
  return splitJson(json)
}

export function splitJson(json: string): Part[] {
  const texts: string[] = []
  for (let start = 0, end: number; start < json.length; start = end) {
    end = start + PART_LENGTH
    // Python would not join the halves of a surrogate pair.
    if (json.codePointAt(end - 1)! > 0xffff) end += 1
    texts.push(json.slice(start, end))
  }
  return texts.map((text, number) => ({ number, count: texts.length, text }))
}

export class Joiner {
  #texts: string[] = []
  #count = 0

  /** Whether the last record was a part of an incomplete value. */
  get isPending(): boolean {
    return this.#texts.length > 0
  }

  /** Returns the value at its last part, unless a part is missing. */
  add({ number, count, text }: Part): { value: unknown } | undefined {
    if (number === 0) [this.#texts, this.#count] = [[], count]
    if (number !== this.#texts.length || count !== this.#count || typeof text !== "string") return void this.drop()
    this.#texts.push(text)
    return this.#texts.length < count ? undefined : { value: JSON.parse(this.#texts.splice(0).join("")) }
  }

  /** Any other record ends the parts before it. */
  drop(): void {
    this.#texts = []
  }
}
