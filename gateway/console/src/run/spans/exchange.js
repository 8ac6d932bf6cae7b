// What one span got and gave, with its whole history. Pure.

import { inputOf, read } from "../dialects/index.js"
import { decoded, partsOf } from "../messages.js"
import { Run } from "../model.js"
import { joinResults } from "./pairs.js"

/**
 * @typedef {import("../dialects/values.js").Turn} Turn
 * @typedef {import("../model.js").Part} Part
 * @typedef {import("./nesting.js").Node} Node
 */

/** @param {Node} node @returns {import("../model.js").Exchange} */
export function exchangeOf(node) {
  const { span } = node
  const taken = new Set()
  const tools = read(node, "tools", taken) ?? []
  const documents = read(node, "documents", taken) ?? []
  const hasMessages = node.role === "model" || node.role === "agent" || span.isLog
  const rawInput = () => noteOf("input", partsOf(read(node, "rawInput", taken)))
  const rawOutput = () => (documents.length > 0 ? [] : noteOf("output", read(node, "rawOutput", taken)?.parts ?? []))
  const inputTurns = () => joinResults(inputOf(node, taken)).turns
  const outputTurns = () => joinResults(read(node, "output", taken) ?? []).turns
  // The messages of a step are only a part of its state.
  const input = hasMessages ? firstOf(inputTurns, rawInput) : firstOf(rawInput, inputTurns)
  const output = hasMessages ? firstOf(outputTurns, rawOutput) : firstOf(rawOutput, outputTurns)

  const attributes = Object.fromEntries(Object.entries(span.attributes).filter(([key]) => !taken.has(key)))
  const events = span.events.filter((event) => !taken.has(event))
  const run = new Run()
  run.enter({ ...span.place, time: undefined }, `exchange ${node.arrival}`)
  return {
    input: input.map((turn) => addTurn(run, turn)),
    output: output.map((turn) => addTurn(run, turn)),
    tools,
    documents,
    rest: events.length > 0 ? { ...attributes, events } : attributes,
  }
}

/** @param {() => Turn[]} preferred @param {() => Turn[]} fallback */
function firstOf(preferred, fallback) {
  const turns = preferred()
  return turns.length > 0 ? turns : fallback()
}

/** @param {string} title @param {Part[]} parts @returns {Turn[]} */
function noteOf(title, parts) {
  /** @param {Part} part @returns {Part} */
  const typed = (part) => (typeof decoded(part.text) === "string" ? part : { kind: "json", text: part.text })
  return parts.length > 0 ? [{ kind: "note", title, parts: parts.map(typed) }] : []
}

/** @param {Run} run @param {Turn} turn @returns {import("../model.js").Item} */
export function addTurn(run, { kind, title, parts, ...call }) {
  return Object.assign(run.add(kind, title || kind, parts), call)
}
