// Shows the loaded events as a conversation. What lies after the playhead has a dashed border.

import { isFiltering } from "../api/stream.js"
import { clock, cut, duration, oneLine, visible } from "../lib/format.js"
import { div, h, render, span } from "../ui/dom.js"
import { badge, button, emptyState, note } from "../ui/parts.js"
import { conversationOf } from "./formats.js"

/** @typedef {import("./turns.js").Turn} Turn */

/** So many turns around the playhead are elements. */
const TURNS_MAX = 200
const TEXT_MAX = 8000
const TOOL_TEXT_MAX = 1200
/** A message has many events, so the view loads this many by itself. */
const ENTRIES_WANTED = 2000
const CHARACTERS_WANTED = 4 << 20

/** @param {import("../stream/player.js").Player} player @param {() => void} redraw */
export function conversationView(player, redraw) {
  const { log } = player
  const element = h("div", { class: "conversation", tabindex: 0, role: "region", "aria-label": "Conversation" })
  let [mustReveal, top] = [true, 0]
  element.addEventListener("scroll", () => {
    const isAtEnd = element.scrollTop + element.clientHeight >= element.scrollHeight - 20
    if (player.at !== undefined || isAtEnd || element.scrollTop >= top) return
    player.pause()
    mustReveal = false
    redraw()
  })

  /** @param {Turn} turn @param {boolean} isCurrent */
  function card({ kind, title, text, result, isFailed, isOpen, isCut, first, last }, isCurrent) {
    const isFuture = first.offset >= (player.position ?? "")
    const classes = [
      "turn",
      kind,
      kind === "message" && title === "user" && "user",
      isFailed && "failed",
      isFuture && "future",
      isCurrent && "current",
    ]
    const isRunning = isOpen && !log.info?.isClosed && !log.hasLater
    const tookMs = (last.time ?? 0) - (first.time ?? 0)
    const name = kind === "reasoning" ? "reasoning" : isCut && kind === "message" ? "message" : oneLine(title, 80)
    const head = div(
      "turn-head",
      button(h("bdi", {}, name || "step"), () => player.select(last), { class: "turn-title", title: "Move the playhead here" }),
      kind === "tool" &&
        (isFailed ? badge("bad", "failed") : result !== undefined ? badge("good", "done") : isRunning && badge("live", "running")),
      isCut && badge("plain", "began earlier"),
      span("grow"),
      span("time", tookMs >= 100 && `${duration(tookMs)} · `, clock(first.time).slice(0, 8)),
    )
    /** @param {string} label @param {string} content */
    const part = (label, content) => div("part", span("label", label), h("pre", {}, visible(cut(content, TOOL_TEXT_MAX))))
    const body =
      kind === "tool"
        ? [text && part("input", text), result !== undefined && part("result", result)]
        : text && h("p", { dir: "auto" }, visible(cut(text, TEXT_MAX)), isRunning && span("caret"))
    const onclick = () => getSelection()?.isCollapsed && player.select(last)
    return h("div", { class: classes.filter(Boolean).join(" "), onclick }, head, body)
  }

  function draw() {
    const { window } = log
    if (!window) return
    if (isFiltering(player.filter)) {
      return render(element, emptyState("Remove the filter to see the conversation", note("It would leave words out of the messages.")))
    }
    if (!log.error && window.entries.length < ENTRIES_WANTED && window.characters < CHARACTERS_WANTED && (log.hasEarlier || log.hasLater)) {
      void log.earlier()
      void log.later()
      mustReveal = true
    }
    const turns = conversationOf(window.entries)
    const position = player.position ?? ""
    const exact = turns.findLastIndex(({ last }) => last.next === position)
    const current = exact >= 0 ? exact : turns.findLastIndex(({ first }) => first.offset < position)
    const from = Math.max(0, Math.min(current - TURNS_MAX / 2, turns.length - TURNS_MAX))
    const shown = turns.slice(from, from + TURNS_MAX)
    /**
     * @param {string} label
     * @param {import("../api/stream.js").Entry | undefined} edge
     * @param {() => Promise<void>} load
     */
    const more = (label, edge, load) => {
      const move = () => {
        if (edge) player.select(edge)
        void load()
      }
      return button(label, move, { class: "button small more" })
    }
    const unknown = note("This view knows the events of AG-UI, the chunks of the AI SDK, and messages with a role and a content.")
    render(
      element,
      div("line", (from > 0 || log.hasEarlier) && more("Show earlier", shown[0]?.first ?? window.entries[0], () => log.earlier())),
      turns.length === 0 && emptyState("No conversation in these events", unknown),
      shown.map((turn, index) => card(turn, from + index === current)),
      div(
        "line",
        (from + TURNS_MAX < turns.length || log.hasLater) &&
          more("Show later", shown.at(-1)?.last ?? window.entries.at(-1), () => log.later()),
      ),
    )
    if (player.at === undefined) element.scrollTop = element.scrollHeight
    else if (mustReveal) element.querySelector(".current")?.scrollIntoView({ block: "nearest" })
    ;[mustReveal, top] = [false, element.scrollTop]
  }

  return { element, draw, reveal: () => void (mustReveal = true) }
}
