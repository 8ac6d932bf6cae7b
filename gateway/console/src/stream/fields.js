// Compares events without the fields that differ between any two runs, and proposes such fields. Pure.
// `ursula stream diff` has the same rules.

import { isContainer, members, objectOf, pointer, stringOf } from "../lib/json.js"

/** @typedef {import("../api/stream.js").Entry} Entry */

/** Values that are nested deeper are compared as text. */
const DEPTH_MAX = 64
/** The most values of a side that are looked at for proposals. */
const VALUES_MAX = 100_000
/** A field that occurs less often is proposed only for its name. */
const OCCURRENCES_MIN = 3
/** So many changed events can come from a counter that one inserted event has shifted. */
const MANY_CHANGES = 10
const TELLING_NAME = /[/_-](id|uuid|ts|time|timestamp|at|date)$|(Id|ID|Uuid|Ts|Time|Timestamp|At|Date)$/

/** The steps of each pointer. In them, `*` stands for every name and index. @param {string[]} pointers */
export function patternsOf(pointers) {
  return pointers.map((text) => {
    if (!text.startsWith("/") || /~(?![01])/.test(text)) {
      throw new Error(`“${text}” is not a JSON pointer, such as /id or /items/*/time. A tilde is written as ~0, and a slash as ~1`)
    }

    const steps = text.split("/").slice(1)
    return steps.map((step) => step.replaceAll("~1", "/").replaceAll("~0", "~"))
  })
}

/**
 * JSON without the ignored fields, and in one notation: with sorted members and the same escapes. Numbers stay as they are written.
 * @param {string} text @param {string[][]} patterns
 * @returns {string}
 */
export function normalForm(text, patterns, depth = 0) {
  if (!isContainer(text) || depth === DEPTH_MAX) return text[0] === '"' && text.includes("\\") ? JSON.stringify(stringOf(text)) : text

  /** @type {[string, string][]} */
  const kept = []
  for (const [key, value] of members(text)) {
    const matching = patterns.filter((steps) => steps[depth] === key || steps[depth] === "*")
    if (!matching.some((steps) => steps.length === depth + 1)) kept.push([key, normalForm(value, matching, depth + 1)])
  }

  if (text[0] === "[") return `[${kept.map(([, value]) => value)}]`
  return objectOf(kept.toSorted(([a], [b]) => Number(a > b) - Number(a < b)))
}

/** What equal events share. @param {Entry} entry @param {string[][]} patterns */
export const keyOf = ({ kind, text }, patterns) => (kind === "json" ? normalForm(text, patterns) : `${kind} ${text}`)

/**
 * The pointers of the fields that look like ids, times or counters of each run.
 * @param {import("./divergence.js").Pair[]} pairs @param {string[][]} patterns Those that are ignored already.
 */
export function proposeIgnored(pairs, patterns) {
  const these = valuesOf(pairs.flatMap(({ one }) => one ?? []), patterns)
  const those = valuesOf(pairs.flatMap(({ other }) => other ?? []), patterns)

  const changes = pairs.flatMap(({ one, other, isSame }) => (one && other && !isSame ? [changedPlaces(one, other, patterns)] : []))

  /** @param {(place: string, own: string[], other: string[]) => boolean} isWanted */
  const placesWith = (isWanted) => [...these].flatMap(([place, own]) => (isWanted(place, own, those.get(place) ?? []) ? place : [])).toSorted()

  const areMany = changes.length > MANY_CHANGES
  const own = placesWith((place, own, other) => {
    const isFrequent = Math.min(own.length, other.length) >= OCCURRENCES_MIN
    const keepsDiffering = isFrequent && changes.filter((places) => places.has(place)).length >= (areMany ? 1 : OCCURRENCES_MIN)
    return areUnlike(new Set(own), new Set(other)) && (keepsDiffering || TELLING_NAME.test(place))
  })
  return own.length === 0 && areMany ? placesWith((_, own, other) => isCounter(own) && isCounter(other)) : own
}

/** @param {Entry} one @param {Entry} other @param {string[][]} patterns */
function changedPlaces(one, other, patterns) {
  const those = valuesOf([other], patterns)
  const changed = [...valuesOf([one], patterns)].filter(([place, values]) => String(values) !== String(those.get(place)))

  return new Set(changed.map(([place]) => place))
}

/** The values of each field, by its pointer with `*` for each index. @param {Entry[]} entries @param {string[][]} patterns */
function valuesOf(entries, patterns) {
  /** @type {Map<string, string[]>} */
  const values = new Map()
  let count = 0

  /** @param {string} text @param {string[]} path */
  const add = (text, path) => {
    for (const [key, value] of members(text)) {
      if (++count > VALUES_MAX) return

      const own = [...path, text[0] === "[" ? "*" : key]
      const place = pointer(own)
      if (isContainer(value) && own.length < DEPTH_MAX) add(value, own)
      else if (!values.get(place)?.push(value)) values.set(place, [value])
    }
  }

  for (const entry of entries) if (entry.kind === "json") add(normalForm(entry.text, patterns), [])
  return values
}

/** Whether both sides have values, and share at most a tenth of them. @param {Set<string>} own @param {Set<string>} other */
function areUnlike(own, other) {
  const fewer = Math.min(own.size, other.size)
  const shared = [...own].filter((value) => other.has(value)).length

  return fewer > 0 && shared * 10 <= fewer
}

/** @param {string[]} values */
const isCounter = (values) => values.length >= OCCURRENCES_MIN && values.every((value, index) => Number(value) === Number(values[0]) + index)
