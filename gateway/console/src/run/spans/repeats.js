// Each call of a model repeats the history, and an agent repeats its calls. This step keeps what each span adds.
// It drops a turn only if the same trace has shown it. Pure.

import { partsOf } from "../messages.js"
import { callKey, contentKey, turnKey } from "./keys.js"
import { SLACK_MS } from "./nesting.js"
import { turnOf } from "./pairs.js"
import { isQuestion, speechOf } from "./speech.js"

/**
 * @typedef {import("../dialects/values.js").Turn} Turn
 * @typedef {import("./nesting.js").Node} Node
 * @typedef {import("./speech.js").Speech} Speech
 * @typedef {import("./pairs.js").Pairs} Pairs
 */

/**
 * The turns to show at the start and at the end of spans.
 * @param {import("./nesting.js").Visit[]} walk @param {Map<Node, Speech>} speakers @param {Pairs} pairs
 */
export function withoutRepeats(walk, speakers, pairs) {
  /** @type {Map<Node, { position: number, input: Turn[], output: Turn[] }>} */
  const added = new Map()
  /** @type {Map<string, Shown>} */
  const traces = new Map()
  for (const [position, { node, isEnd }] of walk.entries()) {
    const shown = traces.get(node.span.trace) ?? new Shown(pairs)
    traces.set(node.span.trace, shown)
    shown.position = position
    const own = added.get(node) ?? { position, input: [], output: [] }
    added.set(node, own)
    const speech = speakers.get(node)
    const call = pairs.get(node)
    if (!isEnd) {
      if (speech) own.input = shown.addInput(node, speech)
      if (call) shown.add([turnOf(call)])
    } else if (speech) {
      own.output = speech.output
      shown.add(speech.output)
    } else if (node.role === "agent" || (node.role === "model" && position > own.position + 1)) {
      const { fresh, output, isRaw } = speechOf(node)
      if (isRaw) continue
      own.input = shown.addMissing([...fresh].filter(isQuestion), own.position)
      own.output = shown.addMissing(output.filter(isAnswer), own.position)
    }
  }
  return added
}

/** @param {Turn} turn */
const isAnswer = ({ kind, title }) => kind === "message" && title === "assistant"

/** @param {Turn} turn */
const isInstruction = ({ kind, title }) => kind === "message" && (title === "system" || title === "developer")

/** What one trace has shown so far. */
class Shown {
  /** In the walk through the spans. */
  position = 0
  /** Where each turn has last occurred, by its key. @type {Map<string, number>} */
  #positions = new Map()
  /** The last call of a model, by actor. @type {Map<string, Node>} */
  #lastCalls = new Map()
  /** The key of the last question, by thread. @type {Map<string, string>} */
  #lastQuestions = new Map()
  #pairs

  /** @param {Pairs} pairs */
  constructor(pairs) {
    this.#pairs = pairs
  }

  /** @param {Turn[]} turns */
  add(turns) {
    for (const turn of turns) {
      this.#positions.set(turnKey(turn), this.position)
      if (!turn.hasResult) continue
      // Another history can have the call and the result apart.
      this.#positions.set(callKey(turn), this.position)
      this.#positions.set(contentKey(turn), this.position)
    }
  }

  /** Returns the turns that have not occurred since a position. @param {Turn[]} turns @param {number} since */
  addMissing(turns, since) {
    const missing = turns.filter((turn) => (this.#positions.get(turnKey(turn)) ?? -1) < since)
    this.add(missing)
    return missing
  }

  /** Returns what an input adds. @param {Node} node @param {Speech} speech @returns {Turn[]} */
  addInput(node, speech) {
    const { input, fresh } = speech
    const news = this.#newsIn(node, speech)
    const question = input.findLast(isQuestion)
    const firstCurrent = input.findIndex((turn) => turn === question || (fresh.has(turn) && !isInstruction(turn)))
    const past = new Set(input.slice(0, Math.max(0, firstCurrent)))
    const earlier = news.filter((turn) => past.has(turn) && !isInstruction(turn))
    const turns = news.filter((turn) => past.has(turn) && isInstruction(turn))
    if (earlier.length > 0) turns.push({ kind: "note", title: "earlier messages", parts: earlier.flatMap(quoted) })
    if (question) {
      // Parallel conversations without spans around them alternate, and an answer must not follow another's question.
      const isResumed = !news.includes(question) && this.#lastQuestions.get(node.thread) !== turnKey(question)
      if (isResumed) turns.push({ kind: "note", title: "in reply to", parts: question.parts })
      this.#lastQuestions.set(node.thread, turnKey(question))
    }
    this.add(input)
    if (node.role === "model") this.#lastCalls.set(node.actor, node)
    return [...turns, ...news.filter((turn) => !past.has(turn))]
  }

  /** @param {Node} node @param {Speech} speech */
  #newsIn(node, { input, fresh }) {
    const last = node.role === "model" ? this.#lastCalls.get(node.actor) : undefined
    const lastInput = last ? speechOf(last).input : []
    const instructions = new Set(lastInput.filter(isInstruction).map(turnKey))
    const unanswered = last && isUnanswered(last, node) ? lastInput : []
    const question = input.findLast(isQuestion)
    // A resumed run begins with its tools. They belong after the question, which only this history has.
    const isResumed = !!question && !fresh.has(question) && !this.#positions.has(turnKey(question))
    return input.filter((turn, index) => {
      const key = turnKey(turn)
      const call = this.#pairs.get(turn)
      if (call) return isResumed && call.origin.role === "tool"
      if (isInstruction(turn)) return !instructions.has(key)
      if (!fresh.has(turn) || turn.kind === "tool") return !this.#positions.has(key)
      // A question that is asked again is shown again, except in a retry.
      const retried = unanswered[index]
      return !retried || turnKey(retried) !== key
    })
  }
}

/** Whether a call has ended without a final answer before the next one. @param {Node} call @param {Node} next */
function isUnanswered(call, next) {
  const { output } = speechOf(call)
  const hasEnded = call.span.end - SLACK_MS <= next.span.start
  return hasEnded && (output.length === 0 || output.some(({ kind }) => kind === "tool"))
}

/** A turn within a note. @param {Turn} turn @returns {import("../model.js").Part[]} */
function quoted({ title, input, parts }) {
  const speaker = input === undefined ? title || "tool" : `${title}(${input})`
  const texts = parts.filter(({ kind }) => kind !== "image").map((part) => part.text)
  return [...partsOf(`${speaker}: ${texts.join("\n\n")}`), ...parts.filter(({ kind }) => kind === "image")]
}
