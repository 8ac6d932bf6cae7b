// Shows a run as a conversation or as a timeline, with its totals. Only some hundred rows around the playhead are elements.

import { isFiltering } from "../api/stream.js"
import { count, lasted, number, oneLine, patternOf, size } from "../lib/format.js"
import { totalsOf } from "../run/model.js"
import { RUN_BYTES_MAX } from "../run/reader.js"
import { axisOf, flatten, treeOf } from "../run/tree.js"
import { KeyedList, div, h, render, span } from "../ui/dom.js"
import { button, emptyState, failure, loading, note } from "../ui/parts.js"
import { Cards, mentions } from "./cards.js"
import { axisRow, laneRow } from "./timeline.js"

/**
 * @typedef {import("../run/tree.js").Node} Node
 * @typedef {import("../run/model.js").Run} Run
 */

const ROWS = { step: 150, max: 600 }
/** A tree with more nodes begins folded. */
const UNFOLDED_MAX = 150
const HIGHLIGHTS_MAX = 1000

/** Spans that only structure a run are in the timeline. @param {Node} node */
export const isSpoken = ({ item }) => item.kind !== "span" || !!item.isFailed || !!item.role?.endsWith("agent")

/** @param {import("../stream/player.js").Player} player @param {string[]} marks Texts to highlight. @param {() => void} redraw */
export function runView(player, marks, redraw) {
  const { log, reader, filter } = player
  const pattern = patternOf([...filter.contains, ...marks])
  const cards = new Cards(player, pattern, redraw)
  const [totals, scroller] = [div("totals"), h("div", { class: "conversation", tabindex: 0, role: "region" })]
  const list = new KeyedList(scroller)
  /** What the user has folded and unfolded in the timeline. @type {Map<string, boolean>} */
  const unfolded = new Map()
  let [mustReveal, top, from, until] = [true, 0, 0, 0]
  scroller.addEventListener("scroll", () => {
    const isAtEnd = scroller.scrollTop + scroller.clientHeight >= scroller.scrollHeight - 20
    if (player.at !== undefined || isAtEnd || scroller.scrollTop >= top) return
    player.pause()
    mustReveal = false
    redraw()
  })

  /** @param {Run} run @param {string} matches */
  function drawTotals(run, matches) {
    const { messages, calls, results, failed, errors, input, output, tokens, cost, durationMs, model } = totalsOf(run)
    const { progress, range } = reader
    const isPart = !!log.info && (range.start > log.info.start || reader.isFull)
    const facts = [
      matches && h("strong", {}, matches),
      isPart && span("tinted warn", `In the ${size(RUN_BYTES_MAX)} around the playhead:`),
      span("", count(messages, "message")),
      span("", count(calls, "tool call")),
      span("", count(results, "result")),
      failed > 0 && span("tinted bad", `${number(failed)} failed`),
      errors > 0 && span("tinted bad", count(errors, "error")),
      tokens > 0 && h("span", { title: `${number(input)} in, with cached ones; ${number(output)} out` }, count(tokens, "token")),
      cost > 0 && span("", `$${cost < 0.01 ? cost.toPrecision(2) : cost.toFixed(2)}`),
      durationMs >= 1 && span("", lasted(durationMs)),
      h("bdi", {}, oneLine(model, 60)),
    ]
    const raw = button("Raw text", () => ((cards.isRaw = !cards.isRaw), redraw()), { class: "button small", "aria-pressed": cards.isRaw })
    render(totals, div("line meta grow", progress === undefined ? facts : `Reading the whole run: ${Math.round(progress * 100)} %`), raw)
  }

  /** The nodes that match the filter. Conditions are tested by the server, on events. @param {Iterable<Node>} nodes */
  function matching(nodes) {
    const [patterns, { window }] = [filter.contains.map((text) => patternOf([text])), log]
    if (filter.where.length > 0 && !log.error && window?.hasRoomFor([]) && window.entries.length < 4000) void (log.earlier(), log.later())
    const hasEvent = (/** @type {string} */ next) => window?.entries[window.countUntil(next) - 1]?.next === next
    const meets = (/** @type {Node} */ { item }) => filter.where.length === 0 || hasEvent(item.first) || hasEvent(item.last)
    return [...nodes].filter((node) => meets(node) && patterns.every((one) => one && mentions(node.item, one)))
  }

  /** @param {"conversation" | "timeline"} view */
  function draw(view) {
    const { run, error } = reader
    scroller.ariaLabel = view === "timeline" ? "Timeline" : "Conversation"
    totals.hidden = !run?.isAgent
    if (error || !run || !run.isAgent) {
      const unknown = emptyState("No conversation in these events", note("They have no messages, tool calls or spans of a known format."))
      return list.show([["state", `${!!run}${error}`, () => (error ? failure(error) : run ? unknown : loading())]])
    }
    const { nodes, roots, unowned } = treeOf(run)
    const [{ item }, isTimeline] = [player, view === "timeline"]
    const current = item && nodes.get(item)
    const isChosen = (/** @type {Node} */ node) => node === current && player.at !== undefined && (player.hasChosen || marks.length > 0)
    /** @type {Set<Node>} */
    const path = new Set()
    if (isTimeline || player.at !== undefined) for (let node = current?.parent; node; node = node.parent) path.add(node)
    for (const node of mustReveal && player.mustOpen && current ? [...path, current] : []) {
      cards.reveal(node.item)
      unfolded.delete(node.item.key)
    }
    const isFiltered = isFiltering(filter)
    /** @param {Node} node */
    const isOpen = (node) =>
      isTimeline
        ? (unfolded.get(node.item.key) ?? (nodes.size <= UNFOLDED_MAX || path.has(node) || (!node.parent && roots.length < 4)))
        : cards.isOpen(node.item, isFiltered || isChosen(node) || (node.owned.length > 0 && path.has(node)))
    const rows = isFiltered
      ? flatten(matching(nodes.values()), () => [])
      : flatten(isTimeline ? roots : unowned.filter(isSpoken), (node) =>
          !isOpen(node) ? [] : isTimeline ? node.children : node.owned.filter(isSpoken),
        )
    drawTotals(run, isFiltered ? `${number(rows.length)} of ${number(nodes.size)} match` : "")

    const exact = rows.findIndex(({ node }) => node === current)
    // The timeline of a finished run opens at its start.
    const isOverview = isTimeline && player.hasEnded
    const center =
      player.at === undefined
        ? isOverview
          ? 0
          : rows.length
        : exact >= 0
          ? exact
          : rows.findLastIndex(({ node }) => node.item.first <= (player.at ?? ""))
    if (player.at === undefined || until === 0 || (mustReveal && (center < from || center >= until)))
      [from, until] = [center - ROWS.step, center + ROWS.step]
    /** @param {string} label @param {() => unknown} move @returns {import("../ui/dom.js").Keyed} */
    const more = (label, move) => {
      const onclick = () => (player.pause(), move(), (mustReveal = false), redraw())
      return [label, "", () => button(label, onclick, { class: "button small more" })]
    }
    const [axis, isLive] = [axisOf(roots), !log.info?.isClosed && !player.hasEnded]
    const shown = rows.slice(Math.max(0, from), until).flatMap(({ node, depth }) => {
      const [{ key }, state] = [node.item, { depth, isOpen: isOpen(node), isCurrent: node === current && player.at !== undefined, isLive }]
      if (!isTimeline) return [/** @type {import("../ui/dom.js").Keyed} */ ([key, ...cards.card(node, state)])]
      const toggle = () => (unfolded.set(key, !state.isOpen), redraw())
      const build = () => laneRow(node, axis, { ...state, toggle, select: () => player.selectItem(node.item, false) })
      const lane = [`lane ${key}`, [run.version, depth, state.isOpen, state.isCurrent].join(), build]
      const card = isChosen(node) && [
        key,
        ...cards.card(node, { ...state, depth: 0, isOpen: cards.isOpen(node.item, true), isCurrent: false }),
      ]
      return /** @type {import("../ui/dom.js").Keyed[]} */ (card ? [lane, card] : [lane])
    })
    if (from > 0) shown.unshift(more("Show earlier", () => (until = Math.min(until, (from -= ROWS.step) + ROWS.max))))
    if (until < rows.length) shown.push(more("Show later", () => (from = Math.max(from, (until += ROWS.step) - ROWS.max))))
    if (isTimeline) shown.unshift(["axis", `${axis.total}`, () => axisRow(axis)])
    scroller.classList.toggle("timeline", isTimeline)
    const found = list.show(shown) || mustReveal ? highlight(scroller, pattern) : []
    const card = scroller.querySelector(".current")
    if (player.at === undefined && found.length > 0 && isFiltered && mustReveal) reveal(scroller, found.at(-1) ?? null)
    else if (player.at === undefined && (mustReveal || !isFiltered))
      scroller.scrollTop = isOverview ? (mustReveal ? 0 : scroller.scrollTop) : scroller.scrollHeight
    else if (mustReveal && (player.mustOpen || !player.hasChosen))
      reveal(scroller, found.find((range) => card?.contains(range.startContainer)) ?? card)
    ;[mustReveal, top] = [reader.progress !== undefined, scroller.scrollTop]
  }

  return { element: div("list", totals, scroller), draw, reveal: () => void (mustReveal = true) }
}

/** Scrolls something to the upper third, unless it is in view. @param {Element} scroller @param {Element | Range | null} target */
function reveal(scroller, target) {
  const [box, frame] = [target?.getBoundingClientRect(), scroller.getBoundingClientRect()]
  if (box && (box.top < frame.top + 30 || box.bottom > frame.bottom)) scroller.scrollTop += box.top - frame.top - frame.height / 3
}

/** Marks texts without changing the page, in browsers that can. @param {Element} root @param {RegExp | undefined} pattern */
function highlight(root, pattern) {
  /** @type {Range[]} */
  const ranges = []
  const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT)
  for (let node = pattern && walker.nextNode(); node && ranges.length < HIGHLIGHTS_MAX; node = walker.nextNode()) {
    for (const { index, 0: text } of pattern ? (node.nodeValue ?? "").matchAll(pattern) : []) {
      const range = new Range()
      range.setStart(node, index)
      range.setEnd(node, index + text.length)
      if (ranges.push(range) === HIGHLIGHTS_MAX) break
    }
  }
  CSS.highlights?.set("found", new Highlight(...ranges))
  return ranges
}
