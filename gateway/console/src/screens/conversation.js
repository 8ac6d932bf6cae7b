// The traces of one conversation, one after the other. OpenTelemetry makes each turn a trace of its own.

import { listRequest, listStreams } from "../api/bucket.js"
import { Stream } from "../api/stream.js"
import { Cards } from "../conversation/cards.js"
import { isSpoken } from "../conversation/rows.js"
import { count, dateTime, oneLine } from "../lib/format.js"
import { condition, fields, plain } from "../lib/json.js"
import { poll } from "../lib/tasks.js"
import { Run, textOf, totalsOf } from "../run/model.js"
import { RUN_BYTES_MAX, readRun } from "../run/reader.js"
import { flatten, treeOf } from "../run/tree.js"
import { KeyedList, div, h, render, span } from "../ui/dom.js"
import { link, streamLink } from "../ui/links.js"
import { emptyState, failure, loading, statusBadge } from "../ui/parts.js"

/**
 * @typedef {import("../ui/dom.js").Keyed} Keyed
 * @typedef {{ listed: import("../api/bucket.js").Listed, run: Run, cards: Cards, startedAt: number }} Turn
 */

const TRACES_MAX = 50
const ROWS_OF_TRACE_MAX = 100
const LIST_EVERY_MS = 2000

/** @param {import("../ui/links.js").Context} context @returns {import("../ui/links.js").Screen} */
export function conversationScreen({ server, route: { bucket, query }, signal }) {
  const [id, prefix] = [query.get("id") ?? "", query.get("prefix") ?? undefined]
  const where = condition(["conversation"], JSON.stringify(id))
  const request = listRequest(bucket, { prefix, where, order: "recent", limit: TRACES_MAX })
  const [facts, scroller] = [div("line meta", loading()), div("conversation")]
  const list = new KeyedList(scroller)
  /** By their names. @type {Map<string, Turn>} */
  let turns = new Map()

  /** @param {Turn["listed"]} listed @returns {Promise<Turn>} */
  async function read(listed) {
    const [known, stream, run] = [turns.get(listed.name), new Stream(server, bucket, listed.name), new Run()]
    if (known?.listed.bytes === listed.bytes && known.listed.createdAt === listed.createdAt) return { ...known, listed }
    const { start, tail } = await stream.describe(signal)
    if (stream.isJson) await readRun(stream, run, start, tail, signal)
    // No event is after this position.
    const cards = known?.cards ?? new Cards({ stream, reader: { run }, position: "~", selectItem: draw }, undefined, draw)
    return { listed, run, cards, startedAt: run.items.reduce((time, { startedAt = time }) => Math.min(time, startedAt), Infinity) }
  }

  function draw() {
    const seen = new Set()
    /** Each turn repeats the instructions and the turns before it. @param {import("../run/model.js").Item} item @param {number} turn */
    const isNew = (item, turn) => {
      if (item.title === "earlier messages") return turn === 0
      const key = `${item.title} ${item.id} ${item.hasResult} ${textOf(item)}`
      const isRepeated = seen.has(key) && (item.title === "system" || item.isHistory)
      seen.add(key)
      return !isRepeated
    }
    const spoken = [...turns.values()].filter(({ run }) => treeOf(run).unowned.some(isSpoken)).toSorted((a, b) => a.startedAt - b.startedAt)
    const shown = spoken.flatMap(({ listed: { name, attributes }, run, cards, startedAt }, turn) => {
      const roots = treeOf(run).unowned.filter((node) => isSpoken(node) && isNew(node.item, turn))
      const isOpen = (/** @type {import("../run/tree.js").Node} */ node) => cards.isOpen(node.item, false)
      const [rows, all] = [flatten(roots, (node) => (isOpen(node) ? node.owned.filter(isSpoken) : [])), fields(attributes)]
      const title = h("a", { href: streamLink({ bucket, name }) }, oneLine(plain(all.get("title") ?? JSON.stringify(name)), 80))
      const rest = rows.length > ROWS_OF_TRACE_MAX && `the first ${ROWS_OF_TRACE_MAX} of ${count(rows.length, "step")}`
      const head = () => div("line meta trace", title, statusBadge(all.get("status")), span("", dateTime(startedAt)), span("", rest))
      const card = (/** @type {(typeof rows)[number]} */ { node, depth }) => {
        const [version, build] = cards.card(node, { depth, isOpen: isOpen(node), isCurrent: false, isLive: false })
        return [`${name} ${node.item.key}`, `${run.version} ${version}`, build]
      }
      return /** @type {Keyed[]} */ ([[name, `${run.version} ${rest} ${attributes}`, head], ...rows.slice(0, ROWS_OF_TRACE_MAX).map(card)])
    })
    list.show(shown.length > 0 ? shown : [["", "", () => emptyState("No trace of this conversation has messages")]])
  }

  async function refresh() {
    const { streams, next } = await listStreams(server, request, signal)
    let bytes = 0
    const latest = streams.filter((listed) => (bytes += listed.bytes) <= RUN_BYTES_MAX)
    const found = new Map()
    for (const listed of latest) found.set(listed.name, await read(listed))
    turns = found
    const tokens = [...turns.values()].reduce((sum, { run }) => sum + totalsOf(run).tokens, 0)
    const label = `${next || latest.length < streams.length ? "Only the latest " : ""}${count(turns.size, "stream")}`
    render(facts, h("a", { href: link(bucket, "", { prefix, attribute: where }) }, label), tokens > 0 && span("", count(tokens, "token")))
    draw()
  }

  poll(LIST_EVERY_MS, signal, refresh, (error) => render(facts, failure(error)))
  const element = div("page", h("h1", {}, "Conversation ", h("bdi", {}, oneLine(id, 100))), facts, div("pane", scroller))
  return { element, title: oneLine(id, 80), requests: () => [request] }
}
