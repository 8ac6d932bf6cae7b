// The list of events. Only the visible rows are elements, and scrolling to an end of the window loads the next page.

import { isFiltering } from "../api/stream.js"
import { clock, dateTime, duration } from "../lib/format.js"
import { div, h, onSingleClick, render, span } from "../ui/dom.js"
import { loading, note } from "../ui/parts.js"
import { entrySummary } from "../ui/values.js"
import { meaningOf } from "./meaning.js"

/** Also in `stream.css`. */
const ROW_PX = 28
const SPARE_ROWS = 6
const LOAD_WITHIN_ROWS = 30
const LOAD_CHARACTERS_MAX = 8 << 20
/** Longer pauses between events are shown. */
const IDLE_MS = 1000

/**
 * @param {import("./player.js").Player} player
 * @param {(path: string[], value: string) => void} filterBy
 * @param {() => void} redraw
 */
export function eventList(player, filterBy, redraw) {
  const { log } = player
  const rows = div("rows")
  const scroller = h("div", { class: "scroller", role: "listbox", tabindex: 0, "aria-label": "Events of the stream" }, rows)
  const hint = div("hint")
  /** What was drawn last, to keep the place when rows are added or dropped above it. */
  let drawn = { window: log.window, first: 0, top: 0 }
  let mustReveal = true
  scroller.addEventListener("scroll", () => {
    const isAtEnd = scroller.scrollTop + scroller.clientHeight >= scroller.scrollHeight - ROW_PX / 2
    if (player.at === undefined && !isAtEnd && scroller.scrollTop < drawn.top) {
      player.pause()
      mustReveal = false
    }
    redraw()
  })

  /** @param {import("./window.js").EventWindow} window @param {number} current */
  function scroll(window, current) {
    const isSame = drawn.window === window
    let top = isSame ? scroller.scrollTop + (drawn.first - window.first) * ROW_PX : 0
    rows.style.height = `${window.entries.length * ROW_PX}px`
    const [height, y] = [scroller.clientHeight, current * ROW_PX]
    if (player.at === undefined) top = window.entries.length * ROW_PX
    else if (!isSame || (mustReveal && (y < top - 2 * ROW_PX || y > top + height + ROW_PX))) top = y - height / 2
    else if (mustReveal) top = Math.min(y, Math.max(top, y + ROW_PX - height))
    if (top !== scroller.scrollTop) scroller.scrollTop = top
    mustReveal = false
    drawn = { window, first: window.first, top: scroller.scrollTop }
  }

  /**
   * @param {import("../api/stream.js").Entry} entry
   * @param {number} index
   * @param {number | undefined} previousTime
   */
  function row(entry, index, previousTime) {
    const isCurrent = entry.next === player.position
    const idleMs = (entry.time ?? 0) - (previousTime ?? Infinity)
    /** @param {{ target: Element }} event */
    const onclick = (event) => {
      const key = event.target.closest("[data-key]")?.getAttribute("data-key") ?? undefined
      const value = key === undefined ? undefined : meaningOf(entry).fields.get(key)
      const isValue = isCurrent && entry.kind === "json" && player.at !== undefined && key !== undefined && value !== undefined
      return isValue ? onSingleClick(() => filterBy([key], value))(event) : player.select(entry)
    }
    const classes = ["row", player.isError(entry) && "failed", entry.offset === log.info?.forkOffset && "forked"].filter(Boolean).join(" ")
    return h(
      "div",
      {
        class: classes,
        role: "option",
        id: `event-${entry.next}`,
        "aria-selected": isCurrent,
        style: `top: ${index * ROW_PX}px;`,
        onclick,
      },
      h("span", { class: "time", title: dateTime(entry.time) }, clock(entry.time)),
      player.document?.summary(entry) ?? entrySummary(entry),
      idleMs >= IDLE_MS && span("idle", `after ${duration(idleMs)}`),
    )
  }

  function draw() {
    const { window } = log
    if (!window) return
    const { entries } = window
    scroller.hidden = entries.length === 0
    const current = window.countUntil(player.position ?? "") - 1
    scroll(window, current)
    const from = Math.max(0, Math.floor(scroller.scrollTop / ROW_PX) - SPARE_ROWS)
    const until = Math.min(entries.length, Math.ceil((scroller.scrollTop + scroller.clientHeight) / ROW_PX) + SPARE_ROWS)
    render(
      rows,
      entries.slice(from, until).map((entry, index) => row(entry, from + index, entries[from + index - 1]?.time)),
    )
    const active = rows.querySelector("[aria-selected=true]")
    if (active) scroller.setAttribute("aria-activedescendant", active.id)
    else scroller.removeAttribute("aria-activedescendant")

    const [isNearStart, isNearEnd] = [from < LOAD_WITHIN_ROWS, until > entries.length - LOAD_WITHIN_ROWS]
    // A few very large events fill the window. Loading at one end would drop the other, back and forth.
    const hasRoom = !log.error && !(isNearStart && isNearEnd && window.characters > LOAD_CHARACTERS_MAX)
    const [wantsEarlier, wantsLater] = [hasRoom && isNearStart && log.hasEarlier, hasRoom && isNearEnd && log.hasLater]
    if (wantsEarlier) void log.earlier()
    if (wantsLater) void log.later()
    const isFiltered = isFiltering(log.filter)
    if (wantsEarlier || wantsLater) render(hint, (isFiltered || entries.length === 0) && loading(isFiltered ? "Searching…" : "Loading…"))
    else if (entries.length === 0)
      render(
        hint,
        note(isFiltered ? "No event matches the filter." : "The stream has no events.", !log.info?.isClosed && " New ones appear here."),
      )
    else render(hint, !hasRoom && (log.hasEarlier || log.hasLater) && note("These events are large. The arrow keys load more."))
  }

  return { element: div("list", scroller, hint), draw, reveal: () => void (mustReveal = true) }
}
