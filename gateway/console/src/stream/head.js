// The header of a stream: its name, its facts, and links to the streams that belong to it.

import { listRequest, listStreams } from "../api/bucket.js"
import { ignoreRefusal } from "../api/server.js"
import { Stream, streamAt } from "../api/stream.js"
import { count, cut, oneLine, size, visible } from "../lib/format.js"
import { condition, fields, plain, stringOf } from "../lib/json.js"
import { bytesAt } from "../lib/offsets.js"
import { ABANDONED, ABANDONED_MEANING } from "../run/formats.js"
import { div, h, span } from "../ui/dom.js"
import { link, streamLink } from "../ui/links.js"
import { attributeChips, badge, icon, statusBadge, userText } from "../ui/parts.js"

/** @typedef {{ attributes: string, snapshots: string[], isSourceGone: boolean, relatives: [string, string][] }} Details */

const COUNTED_MAX = 100
const CAUSE_LENGTH_MAX = 2000

/** @param {Stream} stream @param {import("../api/stream.js").Info | undefined} info @param {Details} details @param {boolean} hasEnded */
export function heading({ server, bucket, name }, info, { attributes, isSourceGone, relatives }, hasEnded) {
  const [segments, all] = [name.split("/"), fields(attributes)]
  const folders = segments
    .slice(0, -1)
    .flatMap((segment, index) => [
      h("a", { href: link(bucket, "", { prefix: `${segments.slice(0, index + 1).join("/")}/` }) }, userText(segment)),
      span("slash", "/"),
    ])
  const title = all.get("title")
  const path = [...folders, userText(segments.at(-1) ?? "")]
  const source = info?.source === undefined ? undefined : streamAt(server, info.source)
  const origin =
    source &&
    (isSourceGone
      ? [userText(source.name), ", which was deleted"]
      : h("a", { href: streamLink(source, { at: info?.forkOffset }) }, userText(source.name)))
  // A stream has one status. That of its run comes first.
  const status = statusBadge(all.get("status"))
  const facts = info && [
    info.isClosed && span("", "closed"),
    !info.isClosed && !hasEnded && !status && span("", "open"),
    title && span("path", path),
    span("", size(bytesAt(info.tail) - bytesAt(info.start))),
    info.type !== "application/json" && span("", oneLine(info.type, 60)),
    bytesAt(info.start) > 0 && badge("warn", "trimmed"),
    origin && span("", "fork of ", origin),
    ...relatives.map(([label, href]) => span("", h("a", { href }, label))),
    attributeChips(attributes, (key, value) => link(bucket, "", { attribute: condition([key], value) }), 6),
  ]
  const content = title ? h("bdi", {}, oneLine(plain(title), 120)) : path
  const headline = h("h1", { title: oneLine(title ? plain(title) : name, 300) }, content)
  return [div("headline", headline, status), div("line meta", facts), causeOf(all)]
}

/** Why a run has failed. @param {Map<string, string>} attributes */
function causeOf(attributes) {
  const error = plain(attributes.get("error") ?? "")
  if (!error) return undefined
  const label = attributes.get("status") === '"failed"' ? "This run failed:" : "Error:"
  const cause = error === ABANDONED ? `${error}. ${ABANDONED_MEANING}` : error
  const text = h("bdi", { tabindex: 0 }, visible(cut(cause, CAUSE_LENGTH_MAX)))
  return div("callout bad cause", icon("alert"), h("strong", {}, label), text)
}

/**
 * Links to the thread or session of a run, and to its runs, traces and sub-agents. They follow the names and attributes of our modules.
 * @param {Stream} stream @param {string} attributes @param {string} format @param {AbortSignal} signal
 */
export async function relativesOf({ server, bucket, name }, attributes, format, signal) {
  const [all, id] = [fields(attributes), name.slice(name.lastIndexOf("/") + 1)]
  const group = stringOf(all.get("group_id"))
  const parents = {
    Thread: stringOf(all.get("parent")) ?? /^langgraph-runs(\/[^/]+)\//.exec(name)?.[1]?.replace(/^/, "langgraph"),
    Session: /^(.+)\/subagents~2F[^/]+$/.exec(name)?.[1] ?? (group && `openai/${group}`),
  }
  /** @type {Record<string, { prefix?: string, where?: string } | false>} */
  const lists = {
    run:
      format === "langgraph" &&
      (name.startsWith("langgraph/") ? { prefix: `langgraph-runs/${id}/` } : { where: condition(["parent"], JSON.stringify(name)) }),
    "sub-agent": format === "claude" && { prefix: `${name}/` },
    trace: format === "openai-session" && { where: condition(["group_id"], JSON.stringify(id)) },
  }
  /** @type {[string, string][]} */
  const links = []
  const [conversation, prefix] = [stringOf(all.get("conversation")), name.slice(0, -id.length)]
  if (format === "otel" && conversation) links.push(["Whole conversation", link(bucket, "conversation", { id: conversation, prefix })])
  for (const [label, parent] of Object.entries(parents)) {
    const exists = parent && (await (async () => new Stream(server, bucket, parent).describe(signal))().catch(ignoreRefusal))
    if (exists) links.push([label, streamLink({ bucket, name: parent })])
  }
  for (const [noun, query] of Object.entries(lists)) {
    if (!query) continue
    const request = { ...listRequest(bucket, { ...query, order: "name", limit: COUNTED_MAX }), isOptional: true }
    const { streams = [], next } = (await listStreams(server, request, signal).catch(ignoreRefusal)) ?? {}
    const href = link(bucket, "", { prefix: query.prefix, attribute: query.where })
    if (streams.length > 0) links.push([`${next ? "at least " : ""}${count(streams.length, noun)}`, href])
  }
  return links
}
