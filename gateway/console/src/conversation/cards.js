// The card of one item of a run, and what the user has opened of it.

import { clock, count, dateTime, lasted, number, oneLine, unescaped } from "../lib/format.js"
import { firstMembers, isJson, plain, stringify } from "../lib/json.js"
import { textOf } from "../run/model.js"
import { div, h, span } from "../ui/dom.js"
import { streamLink } from "../ui/links.js"
import { badge, button, icon } from "../ui/parts.js"
import { content, value } from "./content.js"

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
const MAIN_ARGUMENT = /^(description|command|cmd|query|pattern|file_path|path|url)$/

/** What says most about an item, on one line. @param {Item} item */
export function gistOf(item) {
  const { input } = item
  if (input === undefined)
    return oneLine((item.parts[0]?.kind === "image" ? "an image" : (item.parts[0]?.text ?? "")).slice(0, 400).replace(/\s+/g, " "), 200)
  const all = input[0] === "{" && input.length < 1 << 20 && isJson(input) ? firstMembers(input, 8) : undefined
  const main = all?.filter(([key]) => MAIN_ARGUMENT.test(key)).slice(0, 2)
  return oneLine((main?.length ? main : all)?.map(([key, json]) => (main?.length ? "" : `${key}: `) + plain(json)).join("  ") ?? input, 200)
}

/** Whether an item has a text, also within JSON that it has. @param {Item} item @param {RegExp} pattern */
export function mentions(item, pattern) {
  const text = `${item.title}\n${item.input ?? ""}\n${textOf(item)}`
  return (
    text.search(pattern) >= 0 ||
    (text.includes("\\") && [unescaped(text), unescaped(unescaped(text))].some((one) => one.search(pattern) >= 0))
  )
}

/** @param {Item} item */
export const tokensOf = ({ usage }) =>
  usage && h("span", { title: `${number(usage.input)} in, ${number(usage.output)} out` }, count(usage.input + usage.output, "token"))

export class Cards {
  isRaw = false
  /** What the user has opened and closed, by the keys of items. @type {Map<string, boolean>} */
  #opened = new Map()
  /** @type {Set<string>} */
  #whole = new Set()

  /** @param {Viewer} player @param {RegExp | undefined} pattern @param {() => void} redraw */
  constructor(player, pattern, redraw) {
    this.player = player
    this.pattern = pattern
    this.redraw = redraw
  }

  /** @param {Item} item */
  canFold = ({ kind, title }) => kind !== "error" && (kind !== "message" || QUIET.test(title))

  /** @param {Item} item @param {boolean} isChosen */
  isOpen(item, isChosen) {
    return !this.canFold(item) || (this.#opened.get(item.key) ?? (isChosen || !!item.isFailed))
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
    const classes = {
      user: title === "user",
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
    ]
    const toggle = () => {
      this.#opened.set(key, !isOpen)
      player.selectItem(item, false)
    }
    const showWhole = () => (this.#whole.add(key), this.redraw())
    const status = () => {
      if (kind !== "tool") return [item.isCut && badge("plain", "began earlier"), isFailed && kind !== "error" && badge("bad", "failed")]
      if (isPending || isRunning) return badge("live", isPending ? "running at the playhead" : "running")
      return [
        isFailed && badge("bad", "failed"),
        !hasResult && badge("warn", "no result"),
        input === undefined && badge("warn", "result without a call"),
      ]
    }
    const build = () => {
      const look = { isRaw, isWhole, isGrowing: isRunning, pattern, showWhole }
      const tookMs = (endedAt ?? 0) - (startedAt ?? 0)
      const steps = node.owned.filter((one) => one.item.kind !== "span").length
      const label = h("bdi", { class: "turn-title" }, kind === "reasoning" ? kind : oneLine(title, 80))
      const gist = this.canFold(item) && !isOpen && span("gist", gistOf(item))
      const main = this.canFold(item)
        ? button([icon(isOpen ? "down" : "forward"), label, status(), gist].flat(), toggle, { class: "turn-main", "aria-expanded": isOpen })
        : button([label, status()].flat(), () => player.selectItem(item, false), { class: "turn-main", title: "Move the playhead here" })
      const head = div(
        "turn-head",
        main,
        item.removedAt && kind !== "note" && badge("plain", "removed later"),
        steps > 0 && badge("plain", `sub-agent: ${count(steps, "step")}`),
        steps > 0 && node.failures > 0 && badge("bad", `${node.failures} failed`),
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
        const given = [item.details && stringify(item.details), input !== "{}" && input].map(
          (json) => json && div("content", value(json, look)),
        )
        const isEmpty = parts.every(({ text }) => !text)
        const label = hasResult && span("label", isFailed ? "Error" : "Result", isPending && ", after the playhead", isEmpty && ": nothing")
        const own = [label, content(parts, /message|reasoning/.test(kind), look), isRunning && !given.some(Boolean) && span("caret")]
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
