// The results of a search in the history of a document. Each leads to the edit that wrote or deleted the text.

import { count, number, visible } from "../lib/format.js"
import { div, h, render } from "../ui/dom.js"
import { button, note } from "../ui/parts.js"
import { search } from "./search.js"
import { NEVER } from "./update.js"

/** While the document grows, searching again takes at most about one part in so many of the time. */
const REST_FACTOR = 20

export class Matches {
  element = h("section", { class: "matches", "aria-label": "Matches" })
  /** @type {{ history: unknown, latest: number, query: string, restsUntil: number, found: ReturnType<typeof search> } | undefined} */
  #last
  #goTo

  /** @param {(version: number) => void} goTo */
  constructor(goTo) {
    this.#goTo = goTo
  }

  /** @param {import("./history.js").History} history @param {string} query @param {number} current The version that is shown. */
  draw(history, query, current) {
    this.element.hidden = query === ""
    if (query === "") return

    const { matches, total, searched, isComplete } = this.#search(history, query)
    const rows = matches.map((match) => this.#row(match, current))
    const summary = note(
      total === 0 && isComplete ? "No version has this text." : count(total, "place"),
      total > matches.length && `, of which ${matches.length} are listed`,
      !isComplete && `. The search has reached its limit at edit ${number(searched)}.`,
    )
    render(this.element, summary, h("ul", {}, rows))
  }

  /** @param {import("./history.js").History} history @param {string} query */
  #search(history, query) {
    const last = this.#last
    const startedAt = performance.now()
    const isSameSearch = last?.history === history && last.query === query
    if (isSameSearch && (last.latest === history.latest || startedAt < last.restsUntil)) return last.found

    const found = search(history, query)
    const restsUntil = startedAt + (performance.now() - startedAt) * REST_FACTOR
    this.#last = { history, latest: history.latest, query, restsUntil, found }
    return found
  }

  /** @param {import("./search.js").Match} match @param {number} current */
  #row({ writtenAt, endedAt, goneAt, isDeleted, excerpt }, current) {
    /** @param {string} label @param {number} version */
    const step = (label, version) =>
      button(`${label} edit ${number(version)}`, () => this.#goTo(version), { class: "button small", "aria-pressed": version === current })

    const [before, own, after] = excerpt.map(visible)
    const hasEnded = endedAt !== NEVER
    const steps = [
      step("Written in", writtenAt),
      hasEnded && step(isDeleted ? "Deleted in" : "Changed in", endedAt),
      hasEnded && goneAt > endedAt && goneAt !== NEVER && step("Last letter gone in", goneAt),
    ]
    return h("li", {}, div("excerpt", before, h(hasEnded ? "del" : "mark", {}, own), after), div("line", steps))
  }
}
