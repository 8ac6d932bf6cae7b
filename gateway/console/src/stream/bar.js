// The controls of the playhead, and the bar of the whole stream with its legend. The bar measures bytes, so idle time takes no room.

import { clock, dateTime, oneLine, parseTime } from "../lib/format.js"
import { bytesAt } from "../lib/offsets.js"
import { div, h, onSubmit, render, span, svg } from "../ui/dom.js"
import { button, icon, iconButton, input } from "../ui/parts.js"
import { meaningOf } from "./meaning.js"

const STEPS = 1000
/** More loaded events than this are drawn as one block. */
const TICKS_MAX = 600
/** The legend names so many kinds of events for one colour. */
const LEGEND_TYPES_MAX = 2

/**
 * @param {import("./player.js").Player} player
 * @param {() => string[]} snapshots
 * @param {() => number | undefined} ownTime The time of the current card, if it is not the time of the append.
 */
export function timelineBar(player, snapshots, ownTime) {
  const [controls, picture, end] = [div("controls"), div("picture"), div("controls")]
  const legend = h("ul", { class: "legend", "aria-label": "Colours of the bar" })
  const range = h("input", { type: "range", min: 0, max: STEPS, "aria-label": "Position in the stream" })
  let isDragging = false
  range.addEventListener("input", () => player.seek(range.valueAsNumber / STEPS))
  range.addEventListener("pointerdown", () => (isDragging = true))
  for (const type of ["pointerup", "pointercancel", "blur"]) range.addEventListener(type, () => (isDragging = false))
  const onsubmit = onSubmit((value, form) => {
    const now = player.stream.server.now()
    const time = parseTime(value("time").trim(), now, ownTime() ?? player.entry?.time ?? now)
    if (time === undefined) return player.tell("Type a time such as 14:32, 10m or 2030-01-31 14:32:05.")
    form.reset()
    form.querySelector("input")?.blur()
    if (ownTime() === undefined) player.seekTime(time)
    else player.seekOwnTime(time)
  })

  function draw() {
    const { info, window } = player.log
    if (!info || !window) return
    const [start, bytes] = [bytesAt(info.start), bytesAt(info.tail) - bytesAt(info.start)]
    /** @param {string} offset */
    const x = (offset) => Math.max(0, Math.min(STEPS, ((bytesAt(offset) - start) / Math.max(1, bytes)) * STEPS))
    /** @param {number} from @param {number} width */
    const box = (from, width) => `M${from.toFixed(1)} 0h${width.toFixed(1)}v1h-${width.toFixed(1)}z`
    const isDense = window.entries.length > TICKS_MAX || x(window.end) - x(window.start) < 20
    const paths = new Map(
      isDense ? [["hue-0", box(Math.min(STEPS - 3, x(window.start)), Math.max(3, x(window.end) - x(window.start)))]] : [],
    )
    /** What each colour or mark stands for, by its class. @type {Map<string, Set<string>>} */
    const meanings = new Map()
    /** @param {string} name @param {string} meaning */
    const explain = (name, meaning) => meanings.set(name, (meanings.get(name) ?? new Set()).add(meaning))
    if (isDense && window.entries.length > 0) explain("hue-0", "loaded events")

    for (const entry of isDense ? [] : window.entries) {
      const [name, width] = [player.isError(entry) ? "bad" : `hue-${meaningOf(entry).hue}`, x(entry.next) - x(entry.offset)]
      paths.set(name, (paths.get(name) ?? "") + box(x(entry.offset), Math.max(0.8, width - Math.min(2.5, width / 4))))
      if (name !== "bad") explain(name, familyOf(meaningOf(entry).type))
    }
    const failures = new Set([...(player.failures ?? [])].map((next) => Math.min(STEPS - 3, Math.round(x(next)) - 3)))
    paths.set("bad", (paths.get("bad") ?? "") + [...failures].map((left) => box(left, 3)).join(""))
    if (paths.get("bad")) explain("bad", "error")

    const at = player.at === undefined ? STEPS : x(player.at)
    /** @param {string} kind @param {string} offset @param {string} label */
    const mark = (kind, offset, label) => {
      explain(`mark ${kind}`, label)
      return h("span", { class: `mark ${kind}`, style: `left: ${x(offset) / 10}%;`, title: label })
    }
    render(
      picture,
      svg(
        "svg",
        { viewBox: `0 0 ${STEPS} 1`, preserveAspectRatio: "none", "aria-hidden": true },
        [...paths].map(([name, d]) => svg("path", { class: name, d })),
      ),
      h("span", { class: "future", style: `left: ${at / 10}%;` }),
      snapshots().map((offset) => mark("snapshot", offset, "snapshot")),
      info.forkOffset !== undefined && info.forkOffset >= info.start && mark("forked", info.forkOffset, "start of the fork"),
    )
    render(legend, Array.from(meanings, legendEntry))

    if (!isDragging) range.value = String(at)
    const time = ownTime() ?? player.entry?.time
    range.setAttribute("aria-valuetext", dateTime(time) || "the start")
    const isFollowing = player.at === undefined
    const isRunning = player.isPlaying || (isFollowing && !player.hasEnded)
    render(
      controls,
      iconButton("first", "First event", () => player.toStart()),
      iconButton("back", "Previous event", () => player.step(-1)),
      iconButton(isRunning ? "pause" : "play", isRunning ? "Pause" : "Play", () => (isRunning ? player.pause() : player.play()), {
        class: "button square",
      }),
      iconButton("forward", "Next event", () => player.step(1)),
    )
    const { trouble, tokenProblem } = player.stream.server
    const isWaiting = trouble || tokenProblem || player.log.isInterrupted
    const label = player.hasEnded ? [icon("last"), "End"] : followLabel(isFollowing, !!isWaiting)
    render(
      end,
      h(
        "form",
        { onsubmit },
        input({
          name: "time",
          class: "time-input",
          "aria-label": "Go to a time",
          title: "Go to a time: 14:32, 10m",
          placeholder: clock(time) || "Time",
        }),
      ),
      button(label, () => player.goToTail(), { class: "button follow", "aria-pressed": isFollowing }),
    )
  }

  return { element: div("bar", controls, div("track", picture, range), end, legend), draw }
}

/** The button says what the page does. The status of the run is in the header. @param {boolean} isFollowing @param {boolean} isWaiting */
function followLabel(isFollowing, isWaiting) {
  if (!isFollowing) return "Follow"
  return isWaiting ? "Offline" : "Following"
}

/** Types with the same first word have one colour. @param {string} type */
function familyOf(type) {
  const [word] = /^[A-Z]?[a-z\d]+|^[A-Z\d]+/.exec(type) ?? [type]
  if (!word) return "events"
  return word === type ? oneLine(type, 20) : `${oneLine(word, 20)}…`
}

/** @param {[string, Set<string>]} entry The class of a colour or a mark, and what it stands for. */
function legendEntry([name, meanings]) {
  const named = [...meanings].slice(0, LEGEND_TYPES_MAX).join(", ")
  const others = meanings.size - LEGEND_TYPES_MAX
  return h("li", {}, span(`swatch ${name}`), h("bdi", {}, named), others > 0 && `+${others}`)
}
