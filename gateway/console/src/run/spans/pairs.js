// Pairs the calls that models ask for with the spans that run them, and with the results in later histories: by id,
// then by arguments. Names and order alone prove nothing. Without a match, a span keeps its own input and output. Pure.

import { executionOf } from "../dialects/index.js"
import { decoded } from "../messages.js"
import { callKey, callKeys } from "./keys.js"
import { SLACK_MS } from "./nesting.js"

/**
 * @typedef {import("../dialects/values.js").Turn} Turn
 * @typedef {import("./nesting.js").Node} Node
 * @typedef {object} Call
 * @property {Node} origin The model that has asked for it, or else the span that has run it.
 * @property {Turn} request
 * @property {{ node: Node, turn: Turn }} [execution]
 * @property {{ node: Node, turn: Turn }} [delivery] Its result, as a later call of a model got it.
 * @typedef {Map<Turn | Node, Call>} Pairs The calls by their requests, their spans and their deliveries.
 */

/** Beyond so many ancestors, all spans of a thread are equally close. */
const LEVELS_MAX = 8

/** @param {Turn} turn */
const isCall = ({ input }) => input !== undefined

/**
 * Joins the calls and the results in one list of messages. Also returns the turns that follow its last answer.
 * @param {Turn[]} given
 */
export function joinResults(given) {
  /** @type {Turn[]} */
  const turns = []
  /** @type {Set<Turn>} */
  const fresh = new Set()
  /** The calls of the last answer. @type {Map<string, Turn[]>} */
  const calls = new Map()
  for (const turn of given) {
    const isAnswer = isCall(turn) || turn.title === "assistant"
    if (isAnswer && fresh.size > 0) {
      fresh.clear()
      calls.clear()
    }
    if (isCall(turn)) {
      for (const key of [`id ${turn.id}`, `name ${turn.title}`, "name "]) addTo(calls, key, turn)
    }
    const key = turn.id ? `id ${turn.id}` : `name ${turn.title}`
    const call = turn.hasResult ? only(calls.get(key)) : undefined
    if (call && !call.hasResult) {
      Object.assign(call, { parts: turn.parts, isFailed: turn.isFailed, hasResult: true })
      fresh.add(call)
      continue
    }
    turns.push(turn)
    if (!isAnswer) fresh.add(turn)
  }
  return { turns, fresh }
}

/** @template T @param {Map<string, T[]>} groups @param {string} key @param {T} value */
function addTo(groups, key, value) {
  const group = groups.get(key)
  if (group) group.push(value)
  else groups.set(key, [value])
}

/** @template T @param {T[] | undefined} values */
const only = (values) => (values?.length === 1 ? values[0] : undefined)

/**
 * @param {Node[]} nodes By their start. @param {Map<Node, import("./speech.js").Speech>} speakers
 * @returns {Pairs}
 */
export function pairCalls(nodes, speakers) {
  /** @type {Pairs} */
  const pairs = new Map()
  for (const [origin, { output }] of speakers) {
    for (const request of output.filter(isCall)) pairs.set(request, { origin, request })
  }
  const executions = new Map(nodes.filter(({ role }) => role === "tool").map((node) => [node, executionOf(node)]))
  pairUnique(pairs, executions)
  const unexecuted = new OpenCalls((call) => !call.execution && !call.delivery)
  const undelivered = new OpenCalls((call) => !call.delivery)
  for (const node of nodes) {
    const execution = executions.get(node)
    if (execution && !pairs.has(node)) {
      const call = unexecuted.find(execution, levelsOf(node, node.actor)) ?? { origin: node, request: execution }
      call.execution = { node, turn: execution }
      pairs.set(node, call)
      if (call.origin === node) undelivered.add(call)
    }
    for (const turn of speakers.get(node)?.fresh ?? []) {
      // After a handoff, another agent gets the result.
      const call = turn.hasResult && undelivered.find(turn, levelsOf(node, node.thread))
      if (!call || isInParallelAgent(call.origin, node)) continue
      call.delivery = { node, turn }
      pairs.set(turn, call)
    }
    const requested = speakers.get(node)?.output.flatMap((turn) => pairs.get(turn) ?? []) ?? []
    for (const call of requested.toReversed()) {
      unexecuted.add(call)
      undelivered.add(call)
    }
  }
  return pairs
}

/**
 * Pairs the calls that occur once in an agent. This needs no times, which are coarse in Node and differ among machines.
 * @param {Pairs} pairs @param {Map<Node, Turn>} executions
 */
function pairUnique(pairs, executions) {
  const keyOf = (/** @type {Node} */ node, /** @type {Turn} */ turn) => `${node.actor} ${turn.id} ${callKey(turn)}`
  const requests = Map.groupBy([...pairs.values()], ({ origin, request }) => keyOf(origin, request))
  for (const [key, group] of Map.groupBy([...executions], ([node, turn]) => keyOf(node, turn))) {
    const call = only(requests.get(key))
    const [node, turn] = only(group) ?? []
    if (!call || !node || !turn?.id) continue
    call.execution = { node, turn }
    pairs.set(node, call)
  }
}

/** Whether a call is that of another agent, which still runs beside a span. @param {Node} origin @param {Node} node */
function isInParallelAgent({ agent }, node) {
  if (!agent || agent === node.agent || levelsOf(node, node.thread).includes(agent.span.id)) return false
  return agent.span.end - SLACK_MS > node.span.start
}

/** The ids of the spans above a node, from the closest to `last`. @param {Node} node @param {string} last */
function levelsOf(node, last) {
  const levels = []
  /** @type {Node | undefined} */
  let below = node
  while (below && below.span.parentId !== last && levels.length < LEVELS_MAX) {
    levels.push(below.span.parentId)
    below = below.parent
  }
  return [...levels, last]
}

/** Turns and sub-agents reuse ids, so a call is only found while it is open, and from the closest span. */
class OpenCalls {
  /** By level and key, the newest last. @type {Map<string, Call[]>} */
  #stacks = new Map()
  #isOpen

  /** @param {(call: Call) => boolean} isOpen */
  constructor(isOpen) {
    this.#isOpen = isOpen
  }

  /** @param {Call} call */
  add(call) {
    if (!this.#isOpen(call)) return
    const { origin, request } = call
    const levels = new Set([origin.actor, ...levelsOf(origin, origin.thread)])
    if (origin.role !== "tool") levels.add(origin.span.id)
    const keys = callKeys(request).flatMap((key) => [`both ${request.id} ${key}`, `arguments ${key}`])
    for (const level of levels) {
      for (const key of [...keys, `id ${request.id}`]) addTo(this.#stacks, `${level} ${key}`, call)
    }
  }

  /** @param {Turn} turn @param {string[]} levels */
  find(turn, levels) {
    const keys = turn.id ? [`both ${turn.id} ${callKey(turn)}`, `id ${turn.id}`] : []
    if (isCall(turn)) keys.push(`arguments ${callKey(turn)}`)
    for (const level of levels) {
      for (const key of keys) {
        const [call, rival] = this.#newestTwo(`${level} ${key}`)
        if (!call || contradicts(call.request, turn)) continue
        if (!rival) return call
        // Equal calls of one answer are interchangeable, and a later answer replaces an earlier one.
        const areParallel = rival.origin !== call.origin && rival.origin.span.end > call.origin.span.start
        if (!areParallel && callKey(rival.request) === callKey(call.request)) return call
      }
    }
    return undefined
  }

  /** Drops the closed calls above them. @param {string} key */
  #newestTwo(key) {
    const stack = this.#stacks.get(key) ?? []
    const open = []
    while (stack.length > 0 && open.length < 2) {
      const call = stack.pop()
      if (call && this.#isOpen(call)) open.push(call)
    }
    stack.push(...open.toReversed())
    return open
  }
}

/**
 * Whether two calls with one id are different calls. Frameworks add defaults, convert types and prefix names.
 * @param {Turn} request @param {Turn} other
 */
function contradicts(request, other) {
  if (!isCall(other) || callKeys(request).includes(callKey(other))) return false
  if (!request.title.includes(other.title) && !other.title.includes(request.title)) return true
  const asked = decoded(request.input)
  const got = decoded(other.input)
  if (typeof asked !== "object" || typeof got !== "object") return false
  const isScalar = (/** @type {unknown} */ value) => value !== undefined && typeof value !== "object"
  const shared = Object.keys(asked).filter((key) => isScalar(asked[key]) && isScalar(got[key]))
  return shared.some((key) => String(asked[key]) !== String(got[key]))
}

/** A call with its result. If the tool ran with other arguments, they are shown. @param {Call} call @returns {Turn} */
export function turnOf({ request, execution, delivery }) {
  const results = [execution?.turn, delivery?.turn, request].filter((turn) => turn?.hasResult)
  const source = results.find((turn) => turn?.parts.length) ?? results[0]
  if (!source) return request
  const hasArguments = !!source.input && source.input !== "{}"
  const isChanged = hasArguments && !callKeys(request).includes(callKey(source))
  const isFailed = results[0]?.isFailed || source.isFailed
  return { ...request, input: isChanged ? source.input : request.input, parts: source.parts, hasResult: true, isFailed }
}
