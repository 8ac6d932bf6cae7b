// Shows a run as a conversation or as a timeline, with its totals. Only some hundred rows around the playhead are elements.

import { isFiltering } from "../api/stream.js"
import { count, lasted, number, oneLine, patternOf, size } from "../lib/format.js"
import { bytesAt, isBefore } from "../lib/offsets.js"
import { totalsOf, workflowTotalsOf } from "../run/model.js"
import { axisOf, flatten, treeOf } from "../run/tree.js"
import { KeyedList, div, h, render, span } from "../ui/dom.js"
import { button, emptyState, failure, loading, note } from "../ui/parts.js"
import { Cards } from "./cards.js"
import { matching } from "./filter.js"
import { highlight, reveal } from "./highlight.js"
import { conversationRows, hasMessages, isLane } from "./rows.js"
import { unrecorded } from "./span.js"
import { axisRow, laneRow } from "./timeline.js"

/**
 * @typedef {import("../run/tree.js").Node} Node
 * @typedef {import("../run/model.js").Run} Run
 */

const ROWS = { step: 150, max: 600 }
/** A tree with more nodes begins folded. */
const UNFOLDED_MAX = 150
const MATCHED_EVENTS_MAX = 4000

/**
 * @param {import("../stream/player.js").Player} player
 * @param {string[]} marks Texts to highlight.
 * @param {() => void} redraw
 * @param {(item: import("../run/model.js").Item) => void} inspect Shows a span in the inspector.
 */
export function runView(player, marks, redraw, inspect) {
  const { log, reader, filter } = player
  const pattern = patternOf([...filter.contains, ...marks])
  const cards = new Cards(player, pattern, redraw, inspect)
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
    const { steps, failedAttempts, waitedMs } = workflowTotalsOf(run)
    const hasCalls = calls + results > 0 || !run.isWorkflow
    const { progress, range } = reader
    const isPart = !!log.info && (isBefore(log.info.start, range.start) || reader.isFull)
    // A trace can last longer than the run of its agent, which the table shows.
    const tookMs = (player.isTrace && player.durationMs) || durationMs
    const facts = [
      matches && h("strong", {}, matches),
      isPart && span("tinted warn", `In the ${size(bytesAt(range.end) - bytesAt(range.start))} around the playhead:`),
      steps > 0 && span("", count(steps, "step")),
      failedAttempts > 0 && span("tinted bad", count(failedAttempts, "failed attempt")),
      (messages > 0 || !run.isWorkflow) && span("", count(messages, "message")),
      hasCalls && span("", count(calls, "tool call")),
      hasCalls && span("", count(results, "result")),
      failed > 0 && span("tinted bad", `${number(failed)} failed`),
      errors > failedAttempts && span("tinted bad", count(errors - failedAttempts, "error")),
      tokens > 0 && h("span", { title: `${number(input)} in, with cached ones; ${number(output)} out` }, count(tokens, "token")),
      cost > 0 && span("", `$${cost < 0.01 ? cost.toPrecision(2) : cost.toFixed(2)}`),
      tookMs >= 1 && span("", lasted(tookMs)),
      waitedMs > 0 && span("", `${lasted(waitedMs)} of it in waits`),
      h("bdi", {}, oneLine(model, 60)),
    ]
    const raw = button("Raw text", () => ((cards.isRaw = !cards.isRaw), redraw()), { class: "button small", "aria-pressed": cards.isRaw })
    render(totals, div("line meta grow", progress === undefined ? facts : `Reading the whole run: ${Math.round(progress * 100)} %`), raw)
  }

  /** The nodes that match the filter, and a sentence that counts them. @param {Run} run */
  function search(run) {
    const { window } = log
    const events = window?.entries.map(({ next }) => next) ?? []
    if (!log.error && window?.hasRoomFor([]) && events.length < MATCHED_EVENTS_MAX) {
      void log.earlier()
      void log.later()
    }
    const { items, others } = matching(run, filter, events)
    const all = [...treeOf(run).nodes.values()]
    const nodes = all.filter(({ item }) => items.has(item))
    const bound = log.hasEarlier || log.hasLater ? "At least " : ""
    const elsewhere = others > 0 ? `, and ${count(others, "event")} that only Events shows` : ""
    return { nodes, summary: `${bound}${number(nodes.length)} of ${number(all.length)} match${elsewhere}` }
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
    const isFiltered = isFiltering(filter)
    const own = item && nodes.get(item)
    const current = own && isTimeline && !isFiltered && !isLane(own) ? own.parent : own
    const isChosen = (/** @type {Node} */ node) => node === current && player.at !== undefined && (player.hasChosen || marks.length > 0)
    /** @type {Set<Node>} */
    const path = new Set()
    if (isTimeline || player.at !== undefined) for (let node = current?.parent; node; node = node.parent) path.add(node)
    for (const node of mustReveal && player.mustOpen && current ? [...path, current] : []) {
      cards.reveal(node.item)
      unfolded.delete(node.item.key)
    }
    /** @param {Node} node */
    const isOpen = (node) =>
      isTimeline
        ? (unfolded.get(node.item.key) ?? (nodes.size <= UNFOLDED_MAX || path.has(node) || (!node.parent && roots.length < 4)))
        : cards.isOpen(node.item, isFiltered || isChosen(node) || (node.owned.length > 0 && path.has(node)))
    /** @param {Node} node */
    const below = (node) => {
      if (isFiltered || !isOpen(node)) return []
      return isTimeline ? node.children.filter(isLane) : conversationRows(node.owned)
    }
    const matches = isFiltered ? search(run) : undefined
    const rows = flatten(matches?.nodes ?? (isTimeline ? roots : conversationRows(unowned)), below)
    drawTotals(run, matches?.summary ?? "")

    const exact = rows.findIndex(({ node }) => node === current)
    // The timeline of a finished run opens at its start.
    const isOverview = isTimeline && player.hasEnded && !player.hasAskedForTail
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
      const select = () => (node.item.exchange ? inspect(node.item) : player.selectItem(node.item, false))
      const build = () => laneRow(node, axis, { ...state, toggle, select })
      const lane = [`lane ${key}`, [run.version, depth, state.isOpen, state.isCurrent].join(), build]
      const card = (node.item.exchange ? isFiltered && !!pattern : isChosen(node)) && [
        key,
        ...cards.card(node, { ...state, depth: 0, isOpen: cards.isOpen(node.item, true), isCurrent: false }),
      ]
      return /** @type {import("../ui/dom.js").Keyed[]} */ (card ? [lane, card] : [lane])
    })
    if (from > 0) shown.unshift(more("Show earlier", () => (until = Math.min(until, (from -= ROWS.step) + ROWS.max))))
    if (until < rows.length) shown.push(more("Show later", () => (from = Math.max(from, (until += ROWS.step) - ROWS.max))))
    if (isTimeline) shown.unshift(["axis", `${axis.total}`, () => axisRow(axis)])
    if (player.isTrace && !isFiltered && !hasMessages(run)) {
      if (reader.progress !== undefined) shown.unshift(["loading", "", () => loading()])
      else if (run.items.some(({ lacksContent }) => lacksContent)) shown.unshift(["unrecorded", "", unrecorded])
      else if (!isTimeline) shown.unshift(["silent", "", () => note("No messages. Timeline has the spans.")])
    }
    scroller.classList.toggle("timeline", isTimeline)
    const found = list.show(shown) || mustReveal ? highlight(scroller, pattern, "found") : []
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
