// The events of many streams that match a search, each with the text around its match.

import { count, dateTime, excerpt, oneLine, shortName, unescaped } from "../lib/format.js"
import { fields, pick, plain } from "../lib/json.js"
import { Stream } from "../api/stream.js"
import { runOf } from "../run/formats.js"
import { textOf } from "../run/model.js"
import { SearchProgress } from "../table/progress.js"
import { div, h, render, span } from "../ui/dom.js"
import { filterOf, streamLink } from "../ui/links.js"
import { badge, emptyState, note, statusBadge, userText } from "../ui/parts.js"
import { entrySummary } from "../ui/values.js"

const MATCHES_MIN = 50
const OF_DOCUMENTS = "The events of a Yjs document do not have its words as text. Open the document to search it and its history."

/**
 * The text of a message is better than the JSON around it.
 * @param {import("../api/stream.js").Entry} entry @param {string[]} wanted @param {string} joined
 */
function summaryOf(entry, wanted, joined = "") {
  const direct = wanted.length > 0 ? runOf([entry]).items : []
  const history = direct.flatMap((item) => item.exchange?.().input ?? [])
  const items = [...direct, ...history].filter(({ kind }) => kind !== "note")
  const own = items.map((item) => [item.title, `${item.input ?? ""} ${textOf(item)}`])
  for (const [title = "", text = ""] of [["", joined], ...own, ["", entry.text]]) {
    for (const decoded of [unescaped(text), text, unescaped(unescaped(text)), unescaped(unescaped(unescaped(text)))]) {
      const [before, match, after] = excerpt(decoded, wanted) ?? []
      if (match) return span("summary text", title && span("type hue-0", oneLine(title, 40)), before, h("mark", {}, match), after)
    }
  }
  return spanSummary(entry) ?? entrySummary(entry)
}

/** The name and the error of a span say more than its ids. @param {import("../api/stream.js").Entry} entry */
function spanSummary(entry) {
  const all = fields(entry.text)
  if (all.get("type") !== '"span"' || !all.has("span_id")) return undefined
  const status = fields(all.get("status"))
  const hasFailed = status.get("code") === '"error"'
  const name = span(`type ${hasFailed ? "bad" : "hue-0"}`, oneLine(plain(all.get("name") ?? "span"), 60))
  const events = [...fields(all.get("events")).values()]
  const exception = events.map((event) => pick(event, ["attributes", "exception.message"])).findLast(Boolean)
  const text = status.get("message") ?? exception ?? all.get("attributes") ?? ""
  return span("summary text", name, oneLine(plain(text), 240))
}

/** What tells a stream from others. @param {string} name @param {Map<string, string>} attributes */
function heading(name, attributes) {
  const title = attributes.get("title")
  const user = attributes.get("user")
  const beside = title && shortName(name)
  return div(
    "line",
    h("h2", { title: name }, userText(title ? oneLine(plain(title), 100) : name)),
    beside && span("subtitle", userText(beside)),
    statusBadge(attributes.get("status")),
    user && span("subtitle", userText(oneLine(plain(user), 40))),
  )
}

/**
 * Shows matches as they are found, until a page is full. Returns where the search continues.
 * @param {import("../ui/links.js").Context} context @param {import("../api/server.js").Request} request @param {HTMLElement} content
 */
export async function showMatches({ server, route: { bucket, query }, signal }, request, content) {
  const filter = filterOf(query)
  /** @type {Map<string, { title: HTMLElement, card: HTMLElement }>} */
  const streams = new Map()
  const progress = new SearchProgress()
  const cards = div("stack")
  content.replaceChildren(progress.element, cards)
  let [found, next] = [0, /** @type {string | undefined} */ (query.get("after") ?? undefined)]
  do {
    const page = await progress.page(server, { ...request, query: { ...request.query, after: next } }, signal)
    for (const { name, entry, joined, isDamaged } of page.matches) {
      if (!streams.has(name)) {
        const [title, all] = [h("h2", {}, userText(name)), h("a", { href: streamLink({ bucket, name }, filter) }, "All matches")]
        streams.set(name, { title, card: cards.appendChild(div("card", div("card-head", div("line grow", title), all))) })
      }
      const href = streamLink({ bucket, name }, { at: entry.next, mark: filter.contains })
      const text = isDamaged ? badge("bad", "damaged events were not searched") : summaryOf(entry, filter.contains, joined)
      streams.get(name)?.card.append(h("a", { class: "row", href }, text, span("time", dateTime(entry.time).slice(0, 19))))
    }
    ;[found, next] = [found + page.matches.length, page.next]
  } while (next && found < MATCHES_MIN)
  const summary = `The last matches of ${count(streams.size, "stream")}, newest first.${progress.extent}`
  render(progress.element, found === 0 ? emptyState("No event matches", filter.contains.length > 0 && note(OF_DOCUMENTS)) : note(summary))
  const addTitles = async () => {
    for (const [name, { title }] of streams) {
      const attributes = await new Stream(server, bucket, name).attributes(signal)
      title.replaceWith(heading(name, fields(attributes)))
    }
  }
  // The names are enough.
  addTitles().catch(() => undefined)
  return next
}
