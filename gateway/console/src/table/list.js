// Reads the streams of a selection, and says which of them the table covers.

import { listRequest, listStreams } from "../api/bucket.js"
import { hasStream, listFirst, listSorted, withQuery } from "../api/listing.js"
import { filterQuery, isFiltering } from "../api/stream.js"
import { clock, count, number } from "../lib/format.js"
import { div, h, render, span } from "../ui/dom.js"
import { go } from "../ui/links.js"
import { button, icon, note, userText } from "../ui/parts.js"
import { orderOf, streamsTable } from "./columns.js"

/**
 * @typedef {import("../api/listing.js").Listing} Listing
 * @typedef {object} Result
 * @property {Listing} listing
 * @property {string[]} folders
 * @property {Plain} plain
 * @property {number} [readAt] Set if the result is too costly to be kept up to date.
 * @typedef {"absent" | "hidden" | "shown" | "only" | "latest"} Plain Traces without a model. With `only` and `latest`
 *   they are shown because no other stream was found: in the whole list, or in its latest part.
 */

export const PAGE = 50
const FOLDERS_MAX = 24
/** The requests for a sorted list, unless the user asks for more. */
const REQUESTS_MAX = 10
/** A sorted table of more streams is not kept up to date. */
const LIVE_SORT_MAX = 1000
const IS_PLAIN = "/gen_ai=false"
const IS_NOT_PLAIN = "/gen_ai!=false"

/**
 * The last costly result, for the way back from one of its runs.
 * @type {{ place: string, result: Result } | undefined}
 */
let kept
/** Differs for each token and each entry of the history. @param {import("../ui/links.js").Context} context */
const place = ({ server }) => `${server.tokenChanges} ${history.state} ${location.hash}`

export class StreamList {
  /** @type {Result | undefined} */
  #result
  #rowsMax = PAGE

  /**
   * @param {import("../ui/links.js").Context} context @param {import("./selection.js").Selection} selection
   * @param {HTMLElement} element
   * @param {() => import("../ui/dom.js").Child} whenEmpty
   */
  constructor(context, selection, element, whenEmpty) {
    const { prefix, at, filter, having, after } = selection
    this.context = context
    this.selection = selection
    this.element = element
    this.whenEmpty = whenEmpty
    this.order = orderOf(selection.sort)
    this.isSearch = isFiltering(filter)
    this.sortsAll = context.route.query.has("all")
    const query = { prefix: prefix || undefined, at, limit: PAGE, order: "recent", ...filterQuery(filter) }
    /** The request behind the table. */
    this.request = listRequest(context.route.bucket, { ...query, where: having, after })
    if (kept?.place === place(context)) this.#result = kept.result
  }

  /** Brings the table up to date, and returns its streams. */
  async refresh() {
    if (!this.#result?.readAt) this.#result = await this.#read()
    if (this.#result.readAt) kept = { place: place(this.context), result: this.#result }
    this.#draw(this.#result)
    return this.#result.listing.streams
  }

  /** @returns {Promise<Result>} */
  async #read() {
    const began = this.context.server.now()
    const [folders, wanted] = await Promise.all([this.#readFolders(), this.#choosePlain()])
    let plain = wanted
    let listing = await this.#list(plain, folders)
    if (plain === "hidden" && listing.covered === 0 && !this.selection.after) {
      plain = listing.next ? "latest" : "only"
      listing = await this.#list(plain, folders)
    }
    const isCostly = this.order && (this.sortsAll || listing.covered > LIVE_SORT_MAX)
    return { listing, folders, plain, ...(isCostly && { readAt: began }) }
  }

  async #readFolders() {
    if (this.isSearch) return []
    const { server, route, signal } = this.context
    const query = { delimiter: "/", prefix: this.selection.prefix || undefined, limit: 200 }
    const { folders } = await listStreams(server, listRequest(route.bucket, query), signal)
    return folders
  }

  /** @returns {Promise<Plain>} */
  async #choosePlain() {
    const { plain, after, having } = this.selection
    if (this.isSearch) return "absent"
    if (plain === "shown" || plain === "hidden") return plain
    // A later page must have the conditions of the first, so its link names them.
    if (after) return "absent"
    const request = withQuery(this.request, { where: [...having, IS_PLAIN] })
    const exists = await hasStream(this.context.server, request, this.context.signal)
    return exists === false ? "absent" : "hidden"
  }

  /** @param {Plain} plain @param {string[]} folders */
  #list(plain, folders) {
    const { server, route, signal } = this.context
    const { having } = this.selection
    this.request = withQuery(this.request, { where: plain === "hidden" ? [...having, IS_NOT_PLAIN] : having })
    const isBesideMatches = this.isSearch && !route.query.has("named")
    const hasFallback = plain === "hidden" && this.selection.plain !== "hidden"
    /** @type {import("../api/listing.js").Continues} */
    const continues = (requests, listing) => {
      if (listing.covered === 0) return this.sortsAll || !(isBesideMatches || hasFallback)
      if (!this.#result) this.#draw({ listing, folders, plain }, true)
      return this.sortsAll || requests < REQUESTS_MAX
    }
    if (this.order) return listSorted(server, this.request, this.order, continues, signal)
    return listFirst(server, this.request, continues, signal)
  }

  /** @param {Result} result */
  #draw(result, isReading = false) {
    const { streams, next } = result.listing
    if (streams.length === 0 && next) {
      const text = note("No recent stream has this in its name or attributes.")
      return render(this.element, div("line", text, this.order ? this.#sortAll() : this.#pager(result)))
    }
    if (streams.length === 0) return render(this.element, this.whenEmpty())
    const scope = div(
      "line scope",
      span("muted coverage", this.#coverage(result)),
      isReading ? span("spinner") : this.#actions(result),
      this.#plainSwitch(result.plain),
    )
    render(
      this.element,
      div("line", this.#folders(result.folders), span("grow"), scope),
      streamsTable(this.context, this.selection, streams.slice(0, this.#rowsMax)),
      !isReading && (this.order ? this.#more(result) : this.#pager(result)),
    )
  }

  /** @param {Result} result */
  #coverage({ listing: { covered, next }, readAt }) {
    const streams = count(covered, "stream") + (this.isSearch ? " with this in the name or attributes" : "")
    if (!this.order) return next && !this.selection.after ? `The latest ${streams}` : streams
    const time = readAt ? `, as of ${clock(readAt).slice(0, 8)}` : ""
    if (next) return `Sorted: only the latest ${streams}${time}`
    return covered === 1 ? streams : `Sorted: all ${streams}${time}`
  }

  /** @param {Result} result */
  #actions({ listing, readAt }) {
    const readAgain = () => {
      kept = undefined
      go(location.hash)
    }
    return [
      this.order && listing.next && this.#sortAll(),
      readAt !== undefined && button("Refresh", readAgain, { class: "button small" }),
    ]
  }

  #sortAll() {
    return h("a", { class: "button small primary", href: this.selection.linkWith({ all: 1 }) }, "Sort all")
  }

  /** @param {Plain} plain */
  #plainSwitch(plain) {
    /** @param {string} label @param {string} [choice] */
    const offer = (label, choice) =>
      h("a", { class: "button small", href: this.selection.linkWith({ plain: choice }) }, label)
    switch (plain) {
      case "absent":
        return undefined
      case "hidden":
        return offer("Show traces without a model", "shown")
      case "shown":
        return offer("Hide traces without a model")
      case "only":
        return span("muted", "· All are traces without a model")
      case "latest":
        return offer("Look for older runs with a model", "hidden")
    }
  }

  /** @param {string[]} folders */
  #folders(folders) {
    const { prefix, linkWith } = this.selection
    const links = folders.slice(0, FOLDERS_MAX).map((folder) => {
      const name = folder.slice(prefix.lastIndexOf("/") + 1, -1)
      return h("a", { class: "button small", href: linkWith({ prefix: folder }) }, icon("folder"), userText(name))
    })
    return [...links, folders.length > FOLDERS_MAX && span("muted", "Search for other folders.")]
  }

  /** @param {Result} result */
  #pager({ listing, plain }) {
    const choice = plain === "hidden" || plain === "shown" ? plain : undefined
    return pager(this.selection, listing.next, { named: Number(this.isSearch), plain: choice })
  }

  /** @param {Result} result */
  #more(result) {
    const { streams, covered } = result.listing
    const shown = Math.min(this.#rowsMax, streams.length)
    if (shown === covered) return undefined
    const showMore = () => {
      this.#rowsMax *= 2
      this.#draw(result)
    }
    const action = shown < streams.length ? button("Show more", showMore) : span("muted", "· Filter to see others")
    return div("line end", span("muted", `The first ${number(shown)} of ${number(covered)}`), action)
  }
}

/**
 * @param {import("./selection.js").Selection} selection @param {string | undefined} next
 * @param {import("../api/server.js").Query} query What else the next page must know.
 */
export const pager = ({ after, at, linkWith }, next, query = {}) =>
  div(
    "line end",
    after && h("a", { class: "button", href: linkWith({}) }, "Newest"),
    next && h("a", { class: "button", href: linkWith({ ...query, at, after: next }) }, "Older", icon("forward")),
  )
