// The table of streams: what each column shows, and by what it sorts.

import { count, dateTime, duration, hasRandomId, lasted, number, oneLine } from "../lib/format.js"
import { shortName, size, withShortIds } from "../lib/format.js"
import { condition, fields, plain } from "../lib/json.js"
import { div, h, span } from "../ui/dom.js"
import { streamLink } from "../ui/links.js"
import { attributeChip, badge, foldedChips, hasEnded, icon, isInternal, statusBadge, userText } from "../ui/parts.js"

/**
 * @typedef {import("../api/bucket.js").Listed} Listed
 * @typedef {import("../ui/dom.js").Child} Child
 * @typedef {ReturnType<typeof rowOf>} Row
 * @typedef {object} Table What a cell knows beyond its row.
 * @property {string} bucket
 * @property {number} now
 * @property {number} tokensMax
 * @property {number} tookMsMax
 * @property {number} chipRoom In characters.
 * @property {Set<string>} uniform The keys of the attributes in which all rows are equal.
 * @property {(key: string, value: string) => string} linkTo Selects the streams with an attribute.
 * @typedef {object} Column
 * @property {string} name In links and classes.
 * @property {string} label
 * @property {(row: Row, table: Table) => Child} cell
 * @property {(row: Row) => string | number | undefined} [keyOf] What it sorts by.
 * @property {boolean} [isFigure] The first click sorts the largest first.
 * @property {boolean} [isOptional] Left out while no row has a value.
 */

/** An open stream without an append for this time is called silent, unless it has a timer. */
const ACTIVE_MS = 10_000
/** A stream that was written faster was written at once, and has no duration. */
const WRITING_MS_MIN = 50
const CHIPS_MAX = 3
/** The room for attributes, what each column that is left out adds to it, and what the frame of a chip takes. */
const CHIP_CHARACTERS = { room: 40, column: 8, frame: 3 }
const SHOWN_ELSEWHERE = new Set(["title", "status", "error", "user", "tokens", "duration_ms", "gen_ai"])
/** The order of the server. */
const RECENT = "-activity"

/** @type {Column[]} */
const COLUMNS = [
  { name: "title", label: "Stream", cell: titleCell, keyOf: (row) => row.title ?? row.name },
  { name: "status", label: "Status", cell: statusCell, keyOf: (row) => textOf(row.all.get("status")) },
  { name: "user", label: "User", cell: userCell, keyOf: (row) => row.user, isOptional: true },
  { name: "tokens", label: "Tokens", cell: tokensCell, keyOf: (row) => row.tokens, isFigure: true, isOptional: true },
  { name: "duration", label: "Duration", cell: tookCell, keyOf: (row) => row.tookMs, isFigure: true, isOptional: true },
  { name: "attributes", label: "Attributes", cell: attributesCell },
  { name: "size", label: "Size", cell: (row) => size(row.bytes), keyOf: (row) => row.bytes, isFigure: true },
  { name: "activity", label: "Last activity", cell: activityCell, keyOf: (row) => row.appendedAt, isFigure: true },
]

/**
 * The order that the parameter `sort` names, unless it is that of the server.
 * @param {string} sort
 * @returns {import("../api/listing.js").Order | undefined}
 */
export function orderOf(sort) {
  const keyOf = COLUMNS.find(({ name }) => name === sort.replace(/^-/, ""))?.keyOf
  if (!keyOf || sort === RECENT) return undefined
  return { keyOf: (stream) => keyOf(rowOf(stream)), isDescending: sort.startsWith("-") }
}

/**
 * @param {import("../ui/links.js").Context} context @param {import("./selection.js").Selection} selection
 * @param {Listed[]} streams
 */
export function streamsTable({ server, route }, selection, streams) {
  const rows = streams.map(rowOf)
  const sort = orderOf(selection.sort) ? selection.sort : RECENT
  const columns = COLUMNS.filter(({ name, keyOf, isOptional }) => {
    return !isOptional || sort.endsWith(name) || rows.some((row) => keyOf?.(row) !== undefined)
  })
  const uniform = [...(rows[0]?.all ?? [])].filter(([key, value]) => rows.every(({ all }) => all.get(key) === value))
  /** @type {Table} */
  const table = {
    bucket: route.bucket,
    now: server.now(),
    tokensMax: Math.max(1, ...rows.map(({ tokens }) => tokens ?? 0)),
    tookMsMax: Math.max(1, ...rows.map(({ tookMs }) => tookMs ?? 0)),
    chipRoom: CHIP_CHARACTERS.room + CHIP_CHARACTERS.column * (COLUMNS.length - columns.length),
    uniform: new Set(uniform.map(([key]) => key)),
    linkTo: (key, value) => {
      const conditions = new Set([...selection.attribute, condition([key], value)])
      return selection.linkWith({ attribute: [...conditions] })
    },
  }
  const headers = columns.map((column) => header(column, sort, selection.linkWith))
  const lines = rows.map((row) => {
    const cells = columns.map((column, index) => {
      const content = column.cell(row, table)
      if (index === 0) return h("th", { scope: "row", class: classOf(column) }, content)
      return h("td", { class: classOf(column) }, content)
    })
    return h("tr", {}, cells)
  })
  return h(
    "div",
    { class: "card scrolls runs", tabindex: 0, role: "region", "aria-label": "Table of streams" },
    h("table", {}, h("thead", {}, h("tr", {}, headers)), h("tbody", {}, lines)),
  )
}

/** @param {Column} column */
const classOf = ({ name, isFigure }) => `of-${name}${isFigure ? " figure" : ""}`

/** @param {Column} column @param {string} sort @param {import("./selection.js").LinkWith} linkWith */
function header(column, sort, linkWith) {
  const { name, label } = column
  const attributes = { scope: "col", class: classOf(column) }
  if (!column.keyOf) return h("th", attributes, label)
  const direction = { [name]: "ascending", [`-${name}`]: "descending" }[sort]
  const willDescend = direction ? direction === "ascending" : column.isFigure
  const next = willDescend ? `-${name}` : name
  const href = linkWith({ sort: next === RECENT ? undefined : next })
  return h("th", { ...attributes, "aria-sort": direction }, h("a", { href, title: "Sort" }, label, icon("down")))
}

/** @param {string | undefined} json */
function textOf(json) {
  if (json === undefined || json === "null") return undefined
  return plain(json).trim() || undefined
}

/** @param {string | undefined} json */
function figureOf(json) {
  const value = Number(textOf(json))
  return Number.isFinite(value) && value >= 0 ? value : undefined
}

/** @param {Listed} stream */
function rowOf(stream) {
  const all = fields(stream.attributes)
  const { createdAt, appendedAt } = stream
  const writingMs = createdAt && appendedAt ? appendedAt - createdAt : 0
  return {
    ...stream,
    all,
    title: textOf(all.get("title")),
    user: textOf(all.get("user")),
    tokens: figureOf(all.get("tokens")),
    tookMs: figureOf(all.get("duration_ms")) ?? (writingMs >= WRITING_MS_MIN ? writingMs : undefined),
  }
}

/** @param {Row} row @param {Table} table */
function titleCell({ name, title, type, isFork, all }, { bucket }) {
  const href = streamLink({ bucket, name })
  const text = title ? oneLine(title, 200) : name
  const beside = title && shortName(name)
  const error = textOf(all.get("error"))
  return div(
    "cell",
    h("a", { class: "name", href, title: title ? `${text}\n${name}` : name }, isFork && icon("fork"), userText(text)),
    beside && h("a", { class: "subtitle", href, title: name, tabindex: -1 }, userText(beside)),
    type !== "application/json" && span("subtitle", oneLine(type, 60)),
    error && h("bdi", { class: "subtitle reason", title: oneLine(error, 1000) }, oneLine(error, 200)),
  )
}

/** @param {Row} row @param {Table} table */
function statusCell({ all, isClosed, timers, appendedAt = 0 }, { now }) {
  const status = all.get("status")
  const own = statusBadge(status)
  if (hasEnded(status)) return own
  if (isClosed) return div("cell", own, badge("plain", "closed"))
  const silentMs = now - appendedAt
  if (silentMs < ACTIVE_MS) return own || badge("live", "active")
  // A list has only the count, which does not tell a wait from a liveness check.
  const label = timers > 0 ? count(timers, "timer") : "silent"
  return div("cell", own, h("span", { class: "subtitle", title: `No append for ${duration(silentMs)}` }, label))
}

/** @param {Row} row @param {Table} table */
function userCell({ all, user }, { linkTo }) {
  if (!user) return undefined
  const href = linkTo("user", all.get("user") ?? "")
  const text = oneLine(withShortIds(user), 60)
  return h("a", { href, title: `Show the runs of ${oneLine(user, 200)}` }, h("bdi", {}, text))
}

/** A figure beside a bar, so that an outlier stands out. @param {string} text @param {number} share */
const gauge = (text, share) => h("span", { class: "gauge", style: `--share: ${Math.round(share * 100)}%` }, text)

/** @param {Row} row @param {Table} table */
function tokensCell({ tokens }, { tokensMax }) {
  return tokens !== undefined && gauge(number(tokens), tokens / tokensMax)
}

/** @param {Row} row @param {Table} table */
function tookCell({ all, tookMs }, { tookMsMax }) {
  if (tookMs === undefined) return undefined
  const figure = gauge(lasted(tookMs), tookMs / tookMsMax)
  if (all.has("duration_ms")) return figure
  return h("span", { class: "muted", title: "From the creation of the stream to its last append" }, figure)
}

/** The attributes that fit, first those in which rows differ. @param {Row} row @param {Table} table */
function attributesCell({ all }, { uniform, chipRoom, linkTo }) {
  const pairs = [...all].filter(([key]) => !isInternal(key) && !SHOWN_ELSEWHERE.has(key))
  pairs.sort(([a], [b]) => Number(uniform.has(a)) - Number(uniform.has(b)))
  const shown = []
  const folded = []
  let room = chipRoom
  for (const [key, value] of pairs) {
    const chip = attributeChip(key, value, linkTo(key, value))
    const width = chip.textContent.length + CHIP_CHARACTERS.frame
    if (shown.length < CHIPS_MAX && width <= room && !hasRandomId(value)) {
      shown.push(chip)
      room -= width
    } else {
      folded.push(chip)
    }
  }
  return div("cell", shown, foldedChips(folded))
}

/** @param {Row} row @param {Table} table */
function activityCell({ appendedAt = 0 }, { now }) {
  const silentMs = now - appendedAt
  return h("span", { title: dateTime(appendedAt) }, silentMs < ACTIVE_MS ? "just now" : `${duration(silentMs)} ago`)
}
