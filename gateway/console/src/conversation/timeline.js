// The rows of the tree of a run, each with a bar on the axis of time.

import { lasted, oneLine } from "../lib/format.js"
import { div, h, span } from "../ui/dom.js"
import { badge, button, icon, iconButton } from "../ui/parts.js"
import { attemptLabel, gistOf, hueOf, roleTag, tokensOf } from "./cards.js"
import { isAnswer, isLane } from "./rows.js"

/** @typedef {ReturnType<typeof import("../run/tree.js").axisOf>} Axis */

/** @param {Axis} axis */
export function axisRow({ total, hasGaps }) {
  const ticks =
    total > 0 ? [0, 0.5, 1].map((share) => span("", share ? lasted(total * share) : "0")) : "The events have no times of their own."
  return div("lane axis", span("", hasGaps && "Idle time takes no room."), div("lane-bar", ticks))
}

/**
 * @param {import("../run/tree.js").Node} node @param {Axis} axis
 * @param {{ depth: number, isOpen: boolean, isCurrent: boolean, toggle: () => void, select: () => void }} state
 */
export function laneRow({ item, children, start, end, failures }, { total, at }, { depth, isOpen, isCurrent, toggle, select }) {
  const [left = 0, right = 0] = [start, end].map((time) => (100 * at(time)) / total)
  const tone = item.isFailed ? "bad" : item.title === "user" ? "plain" : hueOf(item)
  const title = h("bdi", { class: "turn-title" }, item.kind === "reasoning" ? item.kind : oneLine(item.title, 80))
  const sign =
    (item.isFailed || (failures > 0 && !isOpen)) && h("span", { class: "tinted bad", role: "img", "aria-label": "failed" }, icon("alert"))
  const answer = children.findLast((child) => !isLane(child) && isAnswer(child.item))
  const gist = item.lacksContent && !item.isFailed ? "content not recorded" : gistOf(answer?.item ?? item)
  const isCause = item.outcome === "failed" && item.parts.length > 0
  const labels = [attemptLabel(item), item.outcome === "cancelled" && badge("warn", "cancelled")]
  // If the end of a failed attempt is not recorded, its bar includes the pause after it.
  const isIdle = item.role === "wait" || (item.outcome === "failed" && !item.hasRecordedFailure)
  const pattern = isIdle ? " hatched" : ""
  const name = [
    children.some(isLane)
      ? iconButton(isOpen ? "down" : "forward", isOpen ? "Fold" : "Unfold", toggle, { class: "lane-toggle" })
      : span("lane-toggle"),
    button([sign, roleTag(item), title, ...labels, span(isCause ? "gist tinted bad" : "gist", gist)], select, { class: "turn-main", "aria-current": isCurrent }),
    span("turn-facts", tokensOf(item), end - start >= 1 && span("", lasted(end - start))),
  ]
  const bar = total > 0 && start <= end && h("span", { class: `extent ${tone}${pattern}`, style: `left: ${left}%; width: ${right - left}%;` })
  return h(
    "div",
    { class: isCurrent ? "lane current" : "lane", style: `--depth: ${Math.min(depth, 12)};` },
    div("lane-name", name),
    h("div", { class: "lane-bar", onclick: select }, bar),
  )
}
