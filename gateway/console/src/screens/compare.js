// Two streams, or two positions of one: the difference of their states, and their events from the first difference on.

import { listRequest, listStreams } from "../api/bucket.js"
import { ApiError, hasStatus } from "../api/server.js"
import { Stream, streamAt } from "../api/stream.js"
import { hasOnlySnapshot, isCandidate } from "../document/loader.js"
import { count, fromBase64, hexDump, oneLine, parseTime, size } from "../lib/format.js"
import { pick, stringOf } from "../lib/json.js"
import { areRelated, bytesAt, isOffset, later } from "../lib/offsets.js"
import { Latest, detach, poll } from "../lib/tasks.js"
import { Run } from "../run/model.js"
import { RUN_BYTES_MAX, readRun } from "../run/reader.js"
import { firstDifference, pageFrom } from "../stream/divergence.js"
import { normalForm, patternsOf, proposeIgnored } from "../stream/fields.js"
import { comparable } from "../stream/inspector.js"
import { ownState } from "../stream/player.js"
import { changeList } from "../ui/changes.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { go, link, streamLink } from "../ui/links.js"
import { button, emptyState, failure, field, input, loading, note, statusBadge, submitButton, table, userText } from "../ui/parts.js"
import { entrySummary } from "../ui/values.js"

/**
 * @typedef {import("../stream/divergence.js").Side} Side
 * @typedef {import("../api/stream.js").Entry} Entry
 */

const SIDES = /** @type {const} */ (["left", "right"])
/** The differences of so many events are shown at once, and the others on a click. */
const DETAILED_MAX = 20
const BINARY_BYTES_MAX = 256 << 10
const OFFERED_MAX = 30
/** A stream is a document if one of so many events at its end is an edit or a cursor. */
const PROBED_EVENTS = 100
const CHECK_EVERY_MS = 3000

/** @param {import("../ui/links.js").Context} context @returns {import("../ui/links.js").Screen} */
export function compareScreen({ server, route: { bucket, query }, signal }) {
  const fold = query.get("fold") ?? undefined
  const streams = SIDES.map((side) => (query.get(side) ? streamAt(server, query.get(side) ?? "") : undefined))
  const [age, states, events] = [h("div", { role: "status" }), div("stack"), div("stack")]
  /** @param {unknown} error */
  const report = (error) => render(events, failure(error))
  const onsubmit = onSubmit((value) => {
    try {
      const paths = SIDES.map(
        (side, index) => (value(side) === streams[index]?.name ? streams[index] : new Stream(server, bucket, value(side)))?.path,
      )
      go(
        link(bucket, "compare", {
          left: paths[0],
          leftAt: value("leftAt").trim(),
          right: paths[1],
          rightAt: value("rightAt").trim(),
          fold: value("fold").trim(),
          ignore: value("ignore").trim().split(/,?\s+(?=\/)/).filter(Boolean),
        }),
      )
    } catch (error) {
      report(error)
    }
  })
  const names = h("datalist", { id: "names" })
  const suggesting = new Latest(signal)
  const isComplete = streams.every(Boolean)
  /** @param {import("../api/bucket.js").Listed[]} listed */
  const offer = (listed) => {
    const options = listed.map(({ name }) => h("option", { value: name }))
    render(names, options)
    if (!isComplete) render(events, choices(server, bucket, query, listed))
  }
  /** @param {{ currentTarget?: HTMLInputElement }} event */
  const suggest = ({ currentTarget }) => {
    const request = listRequest(bucket, { order: "recent", contains: currentTarget?.value || undefined, limit: OFFERED_MAX })
    const work = listStreams(server, { ...request, isOptional: true }, suggesting.begin())
    const offering = work.then((page) => offer(page.streams))
    // A token that cannot list streams can still name them.
    detach(offering, () => offer([]))
  }
  suggest({})
  const fields = SIDES.flatMap((side, index) => {
    const end = input({ name: `${side}At`, value: query.get(`${side}At`) ?? "", placeholder: "the end", title: "An offset or a time" })

    /** @param {{ currentTarget: HTMLInputElement }} event */
    const oninput = (event) => {
      // An offset belongs to one stream.
      if (isOffset(end.value)) end.value = ""
      suggest(event)
    }

    const name = input({ name: side, value: streams[index]?.name, required: true, list: "names", oninput })
    return [field(index === 0 ? "Left stream" : "Right stream", name), field("Up to", end)]
  })
  const form = h(
    "form",
    { class: "card form", onsubmit },
    fields,
    field("Ignore fields", input({ name: "ignore", value: query.getAll("ignore").join(" "), placeholder: "/id /items/*/time" })),
    field("Preview a fold", input({ name: "fold", value: fold, placeholder: "their own" })),
    submitButton("Compare"),
  )
  /** @type {Side[]} */
  const sides = []

  const compare = async () => {
    render(events, loading())
    const ignored = patternsOf(query.getAll("ignore"))
    for (const [index, stream] of streams.entries()) {
      if (stream) sides.push(await sideOf(stream, query.get(`${SIDES[index]}From`), query.get(`${SIDES[index]}At`), signal))
    }
    const [a, b] = sides
    if (!a || !b) return
    checkTypes(a, b)

    poll(CHECK_EVERY_MS, signal, noticeChanges, (error) => render(age, failure(error)))

    const documents = fold ? undefined : await compareDocuments(a, b, signal)
    if (documents) return render(events, documents)

    detach(showStates(a, b, fold, ignored, states, signal), (error) => render(states, failure(error)))
    const progress = (/** @type {number} */ equal) => render(events, loading(`${count(equal, "event")} are equal so far…`))
    const from = await firstDifference(a, b, ignored, signal, progress)
    const page = await pageFrom(a, b, from, ignored, signal)
    const { pairs, next } = page

    /** @param {import("../api/server.js").Query} changes */
    const linkWith = (changes) => link(bucket, "compare", { ...Object.fromEntries(query), ignore: query.getAll("ignore"), ...changes })
    const further = next && linkWith({ leftFrom: next[0], rightFrom: next[1] })

    const proposed = proposeIgnored(pairs, ignored)
    const withoutThem = linkWith({ ignore: [...query.getAll("ignore"), ...proposed] })
    const sameness = query.has("leftFrom") ? "The later events are the same" : "The events are the same"
    const trimmed = new Set(sides.filter(({ info }) => bytesAt(info.start) > 0).map(({ stream }) => stream.name))
    const warnings = [...trimmed].map((name) =>
      div("callout warn", span("", userText(name), " was trimmed. The events that it has lost are not shown.")),
    )
    render(
      events,
      warnings,
      proposed.length > 0 && proposal(proposed, withoutThem),
      proposed.length === 0 && !page.isAligned && div("callout warn", "The streams do not agree again soon, so these pairs may be unrelated."),
      further && div("line", leftOutNote(page), h("a", { class: "button", href: further }, "Find the next difference")),
      pairs.length === 0 ? div("card", emptyState(sameness)) : sideBySide(a, b, pairs, ignored),
    )
  }

  /** A comparison can take long, so it is repeated only on request. */
  async function noticeChanges() {
    let changed

    for (const [index, { stream, info }] of sides.entries()) {
      const now = await stream.describe(signal).catch((error) => (hasStatus(error, 404, 410) ? undefined : Promise.reject(error)))
      if (!now || !areRelated(now.tail, info.tail)) return go(location.hash)

      const hasGrown = now.tail !== info.tail && !query.get(`${SIDES[index]}At`)
      if (hasGrown || now.start !== info.start) changed ??= stream.name
    }

    if (changed === undefined) return render(age)

    const text = span("", userText(changed), " has changed since this comparison.")
    render(age, div("callout warn line", text, button("Compare again", () => go(location.hash))))
  }

  if (isComplete) detach(compare(), report)

  const requests = () =>
    sides.flatMap(({ stream, end }) => [{ path: stream.path, query: { format: "records", until: end } }, stream.stateRequest(end, fold)])
  return { element: div("page", h("h1", {}, "Compare"), form, names, age, states, events), title: "Compare", requests }
}

/**
 * The latest streams, each a link that puts it on the first empty side.
 * @param {import("../api/server.js").Server} server @param {string} bucket @param {URLSearchParams} query
 * @param {import("../api/bucket.js").Listed[]} listed
 */
function choices(server, bucket, query, listed) {
  const hint = note("Or name one stream twice, with two positions. A fork has a button that compares it with its source.")
  if (listed.length === 0) return emptyState("Choose two streams", hint)

  const side = query.get("left") ? "right" : "left"
  const rows = listed.map(({ name, attributes, bytes }) => {
    const href = link(bucket, "compare", { ...Object.fromEntries(query), [side]: new Stream(server, bucket, name).path })
    const title = stringOf(pick(attributes, ["title"])) ?? ""
    const choice = h("a", { class: "name", href }, userText(name))
    return [choice, h("bdi", {}, oneLine(title, 80)), statusBadge(pick(attributes, ["status"])), span("figure", size(bytes))]
  })

  const heading = h("h2", {}, `Choose the stream on the ${side}`)
  return [heading, table("Latest streams", ["Stream", "Title", "Status", "Size"], rows), hint]
}

/**
 * @param {Stream} stream
 * @param {string | null} from An offset.
 * @param {string | null} at An offset or a time.
 * @param {AbortSignal} signal
 * @returns {Promise<Side>}
 */
async function sideOf(stream, from, at, signal) {
  const info = await stream.describe(signal).catch((error) => {
    throw hasStatus(error, 404, 410) ? new Error(`There is no stream ${stream.name}`) : error
  })
  const start = from && isOffset(from) && areRelated(from, info.tail) ? later(from, info.start) : info.start
  if (!at) return { stream, info, start, end: info.tail }

  const until = isOffset(at) ? at : parseTime(at, stream.server.now(), info.appendedAt ?? stream.server.now())
  if (until === undefined) throw new Error("A position is an offset, or a time such as 14:32 or 10m")
  return { stream, info, start, end: (await stream.read({ last: 1, until }, signal)).end }
}

/** @param {Side} a @param {Side} b */
function checkTypes(a, b) {
  const [left, right] = [a, b].map(({ info }) => info.type.split(";")[0]?.trim().toLowerCase())
  if (left === right) return

  throw new Error(`Only streams of one type can be compared: ${a.stream.name} has ${left}, and ${b.stream.name} has ${right}`)
}

/** Nothing unless both streams are documents. @param {Side} a @param {Side} b @param {AbortSignal} signal */
async function compareDocuments(a, b, signal) {
  const samples = []

  for (const { stream, info } of [a, b]) {
    if (!stream.isJson) return undefined

    const { entries } = await stream.backwards(info.tail, PROBED_EVENTS, signal)
    const candidates = entries.filter(isCandidate)
    if (candidates.length === 0 && !hasOnlySnapshot(info)) return undefined
    samples.push(candidates)
  }

  const { differenceOf } = await import("../document/compare.js")
  return differenceOf(a, b, samples, signal)
}

/** @param {import("../stream/divergence.js").Page} page */
function leftOutNote({ leftOut }) {
  const parts = SIDES.flatMap((side, index) => (leftOut[index] ? [`${count(leftOut[index], "further event")} on the ${side}`] : []))

  return parts.length > 0 && note(`Not shown: ${parts.join(" and ")}, up to the place where the streams agree again.`)
}

/** @param {string[]} pointers @param {string} href */
function proposal(pointers, href) {
  const fields = pointers.map((pointer) => h("code", {}, userText(oneLine(pointer, 80))))
  const text = span("", "These fields look like ids, times or counters of each run:")

  return div("callout line", text, fields, h("a", { class: "button small", href }, "Ignore them"))
}

/**
 * @param {Side} a
 * @param {Side} b
 * @param {string | undefined} fold
 * @param {string[][]} ignored
 * @param {HTMLElement} target
 * @param {AbortSignal} signal
 */
async function showStates(a, b, fold, ignored, target, signal) {
  /** @param {import("../ui/dom.js").Child[]} content */
  const show = (...content) =>
    render(target, div("card", div("card-head", h("h2", {}, "Difference of the states")), div("card-body", ...content)))
  show(loading("Computing the states…"))
  try {
    const both = /** @type {const} */ ([await stateOf(a, fold, signal), await stateOf(b, fold, signal)])
    const problems = both.map(({ problem }, index) => problem && failure(`The fold of the ${SIDES[index]} stream reports: ${problem}`))
    const [before, after] = both.map((state) => (ignored.length > 0 ? normalForm(comparable(state).trim(), ignored) : comparable(state)))

    const equal = both.some(({ lacksFiles }) => lacksFiles) ? "The states are equal. Files are compared only as events." : "The states are equal."
    show(problems, changeList(before, after, problems.some(Boolean) ? "What the folds could compute is equal." : equal))
  } catch (error) {
    if (!(error instanceof ApiError && error.code === "state_not_found")) throw error
    show(note("A stream has no fold, and so no state. Preview a built-in fold above, such as ", h("code", {}, "merge"), "."))
  }
}

/** The state of the fold, or else that of the run. @param {Side} side @param {string | undefined} fold @param {AbortSignal} signal */
async function stateOf({ stream, info, end }, fold, signal) {
  try {
    return { ...(await stream.state(end, fold, signal)), lacksFiles: false }
  } catch (error) {
    if (!(error instanceof ApiError && error.code === "state_not_found") || bytesAt(end) - bytesAt(info.start) > RUN_BYTES_MAX) throw error
    const run = new Run()
    await readRun(stream, run, info.start, end, signal)
    if (!run.isAgent) throw error
    return { ...ownState(run, end), lacksFiles: true }
  }
}

/** @param {Side} a @param {Side} b @param {import("../stream/divergence.js").Pair[]} pairs @param {string[][]} ignored */
function sideBySide(a, b, pairs, ignored) {
  /** @param {Side} side @param {Entry | undefined} entry @param {string} tone */
  const cell = ({ stream }, entry, tone) =>
    entry ? h("a", { class: `row ${tone}`, href: streamLink(stream, { at: entry.next }) }, entrySummary(entry)) : span("row")
  let detailed = 0
  const rows = pairs.flatMap(({ one, other, isSame }) => {
    const details = one && other && !isSame && eventChanges(one, other, ignored, detailed++ < DETAILED_MAX)
    return [
      cell(a, one, isSame ? "" : "removed"),
      cell(b, other, isSame ? "" : "added"),
      details,
    ]
  })
  const names = [a, b].map(({ stream, end }) =>
    h("a", { class: "side-name", href: streamLink(stream, { at: end }) }, userText(stream.name)),
  )
  return div("card", div("card-head", h("h2", {}, "Events from the first difference")), div("sides", names, rows))
}

/**
 * A row shows only the beginning of an event.
 * @param {Entry} one @param {Entry} other @param {string[][]} ignored @param {boolean} isShown
 */
function eventChanges(one, other, ignored, isShown) {
  const whenEqual = one.kind === "binary" ? `The first ${size(BINARY_BYTES_MAX)} are equal.` : "They differ only in repeated names."
  const changes = () => changeList(comparableEvent(one, ignored), comparableEvent(other, ignored), whenEqual)
  if (isShown) return div("across", changes())

  /** @param {{ currentTarget: HTMLElement }} event */
  const onclick = ({ currentTarget }) => currentTarget.replaceWith(changes())
  return div("across", h("button", { type: "button", class: "button small", onclick }, "Show the difference"))
}

/** An event as JSON. @param {Entry} entry @param {string[][]} ignored */
function comparableEvent({ kind, text }, ignored) {
  if (kind === "json") return normalForm(text, ignored)
  return JSON.stringify(kind === "text" ? text : hexDump(fromBase64(text, BINARY_BYTES_MAX)))
}
