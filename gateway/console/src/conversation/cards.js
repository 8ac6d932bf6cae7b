// The card of one item of a run, and what the user has opened of it.

import { clock, count, dateTime, lasted, number, oneLine } from "../lib/format.js"
import { firstMembers, isJson, plain, stringify } from "../lib/json.js"
import { div, h, span } from "../ui/dom.js"
import { streamLink } from "../ui/links.js"
import { badge, button, icon } from "../ui/parts.js"
import { content, value } from "./content.js"
import { decodedWith } from "./filter.js"

/**
 * @typedef {import("../run/model.js").Item} Item
 * @typedef {import("../run/tree.js").Node} Node
 * @typedef {object} Viewer What cards need of a player.
 * @property {{ bucket: string, name: string }} stream
 * @property {{ run: import("../run/model.js").Run | undefined }} reader
 * @property {string | undefined} position
 * @property {(item: Item, mustOpen: boolean) => void} selectItem
 */

/** Messages of these roles are instructions, which are the same in many runs. */
const QUIET = /^(system|developer|context)$/
/** A pasted document or a traceback must not push the conversation out of view. */
const PREVIEW_CHARACTERS = { typed: 1200, cause: 300 }
const MATCHES_MAX = 3
const MAIN_ARGUMENT = /^(description|command|cmd|query|pattern|file_path|path|url)$/
/** For an attempt without a result or an error. */
const ATTEMPT_GISTS = { open: "not finished yet", failed: "its worker stopped before it could record an end", cancelled: "", done: "" }

/** What says most about an item, on one line. @param {Item} item */
export function gistOf(item) {
  const { input } = item
  if (item.gist !== undefined) return oneLine(item.gist, 200)
  if (item.attempt && item.parts.length === 0) return ATTEMPT_GISTS[item.outcome ?? "open"]
  if (input === undefined)
    return oneLine((item.parts[0]?.kind === "image" ? "an image" : (item.parts[0]?.text ?? "")).slice(0, 400).replace(/\s+/g, " "), 200)
  const all = input[0] === "{" && input.length < 1 << 20 && isJson(input) ? firstMembers(input, 8) : undefined
  const main = all?.filter(([key]) => MAIN_ARGUMENT.test(key)).slice(0, 2)
  return oneLine((main?.length ? main : all)?.map(([key, json]) => (main?.length ? "" : `${key}: `) + plain(json)).join("  ") ?? input, 200)
}

/** The matching attributes of a span, with the text around each match. @param {Item} item @param {RegExp} pattern */
function matchingAttributes({ details }, pattern) {
  const rows = []
  for (const [key, given] of Object.entries(details ?? {})) {
    const whole = plain(stringify(given))
    const text = key.search(pattern) >= 0 ? whole : decodedWith(whole, pattern)
    if (text === undefined) continue
    const start = Math.max(0, text.search(pattern) - 50)
    rows.push([h("dt", {}, oneLine(key, 200)), h("dd", {}, start > 0 && "…", oneLine(text.slice(start), 200))])
    if (rows.length === MATCHES_MAX) break
  }
  return rows.length > 0 && h("dl", { class: "fields" }, rows.flat())
}

/** @param {Item} item */
function styleOf({ kind, title }) {
  if (kind === "message" && title === "user") return "literal"
  return kind === "message" || kind === "reasoning" ? "markdown" : "output"
}

/** @param {Item} item */
function previewLength(item) {
  if (styleOf(item) === "literal") return PREVIEW_CHARACTERS.typed
  return item.isFailed && item.exchange ? PREVIEW_CHARACTERS.cause : undefined
}

/** @param {Item} item */
export const tokensOf = ({ usage }) =>
  usage && h("span", { title: `${number(usage.input)} in, ${number(usage.output)} out` }, count(usage.input + usage.output, "token"))

/** @type {Record<string, string>} */
const HUES = { wait: "plain", note: "plain", tool: "hue-2", model: "hue-0", message: "hue-0", reasoning: "hue-3", agent: "hue-4", subagent: "hue-4" }

/** @param {Item} item */
export const hueOf = ({ role, kind }) => HUES[role ?? kind] ?? "hue-1"

/** What kind of work a span stands for. @param {Item} item */
export function roleTag(item) {
  const role = item.role ?? item.kind
  const hasTag = !!item.attempt || (!!item.exchange && /model|tool|agent|retriever/.test(role))
  return hasTag && span(`role ${hueOf(item)}`, role)
}

/** The number of an attempt, unless its step needs only one. @param {Item} item */
export function attemptLabel({ attempt, isFailed }) {
  if (!attempt || (attempt === 1 && !isFailed)) return undefined
  return span("attempt", `attempt ${attempt}`)
}

/** @param {Item} item */
export function failureBadge({ isCancelled, isFailed }) {
  return isCancelled ? badge("warn", "cancelled") : isFailed && badge("bad", "failed")
}

/** @param {Item} item */
function inspectLabel({ role }) {
  if (role === "model") return "Input and output"
  return role === "retriever" ? "Documents" : "Details"
}

export class Cards {
  isRaw = false
  /** What the user has opened and closed, by the keys of items. @type {Map<string, boolean>} */
  #opened = new Map()
  /** @type {Set<string>} */
  #whole = new Set()

  /**
   * @param {Viewer} player @param {RegExp | undefined} pattern @param {() => void} redraw
   * @param {(item: Item) => void} [inspect] Shows a span in the inspector, if the screen has one.
   */
  constructor(player, pattern, redraw, inspect) {
    this.inspect = inspect
    this.player = player
    this.pattern = pattern
    this.redraw = redraw
  }

  /** @param {Item} item */
  canFold = ({ kind, title }) => kind !== "error" && (kind !== "message" || QUIET.test(title))

  /** @param {Item} item @param {boolean} isChosen */
  isOpen(item, isChosen) {
    const isCause = !!item.isFailed && !item.isCancelled
    return !this.canFold(item) || (this.#opened.get(item.key) ?? (isChosen || isCause))
  }

  /** Lets an item that the playhead has moved to open again. @param {Item} item */
  reveal({ key }) {
    if (this.#opened.get(key) === false) this.#opened.delete(key)
  }

  /**
   * What a card depends on, and a function that builds it.
   * @param {Node} node @param {{ isOpen: boolean, isCurrent: boolean, depth: number, isLive: boolean }} state
   * @returns {[string, () => HTMLElement]}
   */
  card(node, { isOpen, isCurrent, depth, isLive }) {
    const { player, pattern, isRaw } = this
    const { item } = node
    const { key, kind, title, parts, input, hasResult, isFailed, startedAt, endedAt } = item
    // Spans are not in the order of their events.
    const position = player.reader.run?.format === "otel" ? item.last : (player.position ?? "")
    const [isFuture, isPending, isRunning] = [
      item.first > position,
      item.first <= position && position < item.last,
      !!item.isOpen && isLive,
    ]
    const isWhole = this.#whole.has(key)
    const inspect = item.exchange && this.inspect?.bind(undefined, item)
    // The content of such a span is in the inspector, so its card has nothing to unfold.
    const isMarker = !!inspect && kind === "span" && node.owned.length === 0
    const classes = {
      user: title === "user",
      model: item.role === "model",
      marker: isMarker,
      failed: isFailed && !isPending,
      future: isFuture,
      current: isCurrent,
      open: isOpen,
      nested: depth > 0,
      removed: item.removedAt,
    }
    const name = `turn ${kind} ${Object.entries(classes)
      .flatMap(([name, isSet]) => (isSet ? name : []))
      .join(" ")}`
    const facts = [
      name,
      item.last,
      depth,
      isPending,
      isRunning,
      isRaw,
      isWhole,
      node.owned.length,
      node.failures,
      item.usage?.output,
      hasResult,
      input?.length,
      item.lacksContent,
      item.isDeferred,
      // The server can report an error or a later time without a new event.
      (item.attempt || key.startsWith("ahead")) && gistOf(item),
      item.attempt && endedAt,
    ]
    const toggle = () => {
      this.#opened.set(key, !isOpen)
      player.selectItem(item, false)
    }
    const showWhole = () => (this.#whole.add(key), this.redraw())
    const status = () => {
      const isCall = kind === "tool" || item.role === "tool"
      if (!isCall) return [attemptLabel(item), item.isCut && badge("plain", "began earlier"), kind !== "error" && failureBadge(item)]
      if (isPending || isRunning) return badge("live", isPending ? "running at the playhead" : "running")
      return [
        failureBadge(item),
        !hasResult && badge("warn", item.isDeferred ? "deferred" : "no result"),
        input === undefined && badge("warn", "result without a call"),
      ]
    }
    const build = () => {
      const length = previewLength(item)
      const showsEnd = isRunning || styleOf(item) === "literal"
      const look = { isRaw, isWhole, showsEnd, length, pattern, showWhole }
      const tookMs = (endedAt ?? 0) - (startedAt ?? 0)
      const steps = node.owned.filter((one) => one.item.kind !== "span").length
      const label = h("bdi", { class: "turn-title" }, kind === "reasoning" ? kind : oneLine(title, 80))
      const gist = this.canFold(item) && !isOpen && span("gist", gistOf(item))
      const main = this.canFold(item)
        ? button([icon(isOpen ? "down" : "forward"), label, status(), gist].flat(), toggle, { class: "turn-main", "aria-expanded": isOpen })
        : button([label, status()].flat(), () => player.selectItem(item, false), { class: "turn-main", title: "Move the playhead here" })
      const head = div(
        "turn-head",
        isMarker ? button([roleTag(item), label, status()].flat(), inspect, { class: "turn-main" }) : main,
        item.lacksContent && badge("warn", "content not recorded"),
        inspect && (isMarker || isOpen) && button(inspectLabel(item), inspect, { class: "inspect" }),
        item.removedAt && kind !== "note" && badge("plain", "removed later"),
        steps > 0 && badge("plain", `sub-agent: ${count(steps, "step")}`),
        node.owned.length > 0 && node.failures > 0 && badge("bad", `${node.failures} failed`),
        item.link &&
          h("a", { href: streamLink({ bucket: player.stream.bucket, name: `${player.stream.name}/${item.link}` }) }, "Sub-agent"),
        span(
          "turn-facts",
          tokensOf(item),
          tookMs >= 1 && span("", lasted(tookMs)),
          h("span", { title: dateTime(startedAt) }, clock(startedAt).slice(0, 8)),
        ),
      )
      const body = () => {
        const given = [!inspect && item.details && stringify(item.details), input !== "{}" && input].map(
          (json) => json && div("content", value(json, look)),
        )
        const isEmpty = parts.every(({ text }) => !text)
        const label = hasResult && span("label", isFailed ? "Error" : "Result", isPending && ", after the playhead", isEmpty && ": nothing")
        const matches = isMarker && pattern && matchingAttributes(item, pattern)
        const caret = isRunning && !given.some(Boolean) && span("caret")
        const own = [label, content(parts, styleOf(item), look), matches, caret]
        // Long arguments would push the cause out of view.
        return isFailed && !isPending ? [...own, given.some(Boolean) && span("label", "Input"), ...given] : [...given, ...own]
      }
      /** @param {{ target: Element }} event */
      const onclick = ({ target }) => !target.closest("button, a") && getSelection()?.isCollapsed && player.selectItem(item, false)
      return h("div", { class: name, style: `--depth: ${Math.min(depth, 6)};`, onclick }, head, isOpen && div("turn-body", body()))
    }
    return [facts.join(), build]
  }
}
