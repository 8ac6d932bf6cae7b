// Requests the pages of a search, shows how far it has come, and lets the user stop and continue it.

import { searchStreams } from "../api/bucket.js"
import { count, dateTime } from "../lib/format.js"
import { nextEvent } from "../lib/tasks.js"
import { div, h, render, span } from "../ui/dom.js"
import { button } from "../ui/parts.js"

export class SearchProgress extends EventTarget {
  element = div("")
  #streams = 0
  /** Streams with a later last append are searched. @type {number | undefined} */
  #time
  /** The responses since a stream was last finished. */
  #parts = 0
  #stop = new AbortController()

  /** A sentence with a space before it. It is empty while the server has not told. */
  get extent() {
    const streams = this.#streams > 0 ? ` ${count(this.#streams, "stream")} searched` : ""
    const time = streams && this.#time !== undefined ? `, back to ${dateTime(this.#time).slice(0, 16)}` : ""
    const parts = this.#parts > 0 ? ` ${count(this.#parts, "part")} of a long stream read.` : ""
    return (streams && `${streams}${time}.`) + parts
  }

  /**
   * One page. A stop cancels its request, which is sent again when the search continues.
   * @param {import("../api/server.js").Server} server
   * @param {import("../api/server.js").Request} request
   * @param {AbortSignal} signal
   */
  async page(server, request, signal) {
    for (;;) {
      this.#draw()
      try {
        const page = await searchStreams(server, request, AbortSignal.any([signal, this.#stop.signal]))
        this.#streams += page.searched
        this.#time = page.next ? (page.searchedTo ?? this.#time) : undefined
        const isWithinStream = page.next && page.searched === 0 && page.searchedTo !== undefined
        this.#parts = isWithinStream ? this.#parts + 1 : 0
        return page
      } catch (error) {
        if (signal.aborted || !this.#stop.signal.aborted) throw error
      }
      this.#draw()
      await nextEvent(this, "continue", signal)
      this.#stop = new AbortController()
    }
  }

  #draw() {
    const isStopped = this.#stop.signal.aborted
    const text = `${isStopped ? "Stopped before the end." : "Searching…"}${this.extent}`
    const action = isStopped
      ? button("Continue", () => this.dispatchEvent(new Event("continue")))
      : button("Stop", () => this.#stop.abort())
    // The button keeps its place, and so the focus.
    render(this.element, div("loading", span(isStopped ? "" : "spinner"), h("span", { role: "status" }, text), action))
  }
}
