// Seeded random numbers and JSON texts. URSULA_SEEDS sets how many seeds run, and URSULA_SEED repeats one.

import { generator, seedsOf } from "../../../../clients/testing/node/kit.mts"

export { seedsOf }

/** Runs a check with each seed, and names the seed that fails. */
export async function forSeeds(byDefault, check) {
  for (const seed of seedsOf(byDefault)) {
    try {
      await check(new Chance(seed), seed)
    } catch (cause) {
      throw new Error(`failed with URSULA_SEED=${seed}`, { cause })
    }
  }
}

const NUMBERS = ["0", "-0", "7", "-12", "1.50", "1e3", "2E-7", "9007199254740993", "-18446744073709551617", "1e999"]
const LETTERS = ["a", "b", " ", ",", ":", "{", "}", "[", "]", "é", "😀", "\u2028", "\\\\", '\\"', "\\n", "\\/", "\\u0041", "\\ud800", "~"]
const KEYS = ['"a"', '"b"', '"\\u0061"', '"2"', '"1"', '""', '"__proto__"', '"a/b"']

export class Chance {
  constructor(seed) {
    /** A whole number below a limit. */
    this.below = generator(seed)
  }

  pick(choices) {
    return choices[this.below(choices.length)]
  }

  /** Fewer than `limit` values. */
  list(limit, make) {
    return Array.from({ length: this.below(limit) }, (_, index) => make(index))
  }

  /** A JSON text with odd white space. A container also has the `members` that it was made from. */
  json(depth) {
    const space = () => this.pick(["", "", "", " ", "\n\t", "\r "])
    const string = () => `"${this.list(6, () => this.pick(LETTERS)).join("")}"`
    const kind = this.pick(
      depth > 0 ? ["object", "object", "object", "array", "array", "string", "number"] : ["string", "number", "literal"],
    )
    if (kind === "string") return { kind, text: string(), members: [] }
    if (kind !== "object" && kind !== "array") {
      return { kind, text: this.pick(kind === "number" ? NUMBERS : ["true", "false", "null"]), members: [] }
    }
    const members = []
    const parts = this.list(5, (index) => {
      const key = kind === "array" ? `"${index}"` : this.below(4) ? this.pick(KEYS) : string()
      const value = this.json(depth - 1 - this.below(2))
      members.push([JSON.parse(key), value])
      return `${space()}${kind === "object" ? `${key}${space()}:${space()}` : ""}${value.text}${space()}`
    })
    const inside = parts.join(",") || space()
    return { kind, text: kind === "object" ? `{${inside}}` : `[${inside}]`, members }
  }
}
