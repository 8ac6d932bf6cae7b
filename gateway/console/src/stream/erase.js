// The dialog that erases streams after a preview, once the user has typed what it removes, and the notice of an erasure.

import { describeErasure, erase, previewErasure } from "../api/erasures.js"
import { ApiError } from "../api/server.js"
import { count, dateTime } from "../lib/format.js"
import { Latest, detach, poll } from "../lib/tasks.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { go, link } from "../ui/links.js"
import { badge, failure, field, icon, input, loading, messageOf, note, openDialog, submitButton, userText } from "../ui/parts.js"

/**
 * @typedef {import("../ui/links.js").Context} Context
 * @typedef {{ name: string, selection: import("../api/server.js").Query }} Target The user confirms it by typing its name.
 * @typedef {import("../api/erasures.js").Selected} Selected
 * @typedef {{ streams: Selected[], forks: Selected[], hasMore: boolean }} Preview The forks are those outside the selection.
 */

const LISTED_MAX = 12
const STATUS_EVERY_MS = 2000

/** @param {string} name @returns {Target} */
export const targetOfStream = (name) => ({ name, selection: { stream: name } })

/**
 * The streams of the table, if an erasure can select exactly those: by a folder, by attributes, or by both.
 * @param {import("../table/selection.js").Selection} selection
 * @returns {Target | undefined}
 */
export function targetOfTable({ prefix, attribute, status, hours, filter }) {
  const hasOtherTerms = status || hours || filter.where.length + filter.contains.length > 0
  if (hasOtherTerms || (prefix && !prefix.endsWith("/"))) return undefined
  if (attribute.length === 0) return prefix ? { name: prefix, selection: { prefix } } : undefined

  const name = [prefix, ...attribute].join(" ").trim()
  return { name, selection: { matching: "true", where: attribute, within: prefix || undefined } }
}

/** @param {Context} context @param {Target} target */
export function askToErase({ server, route: { bucket }, signal: screen }, { name, selection }) {
  const { show, signal } = openDialog("Erase for good", screen)
  const previews = new Latest(signal)
  const [listed, status] = [div("stack"), div("")]
  /** What the user has seen. @type {Preview | undefined} */
  let shown

  const update = () => (submit.disabled = !shown || typed.value !== name)
  const submit = submitButton("Erase", { class: "button danger", disabled: true })
  const typed = input({ oninput: update })
  const forks = h("input", { type: "checkbox", onchange: () => preview() })
  const find = () => previewOf(server, bucket, selection, forks.checked, previews.begin())

  /** @param {Preview} found */
  function present(found) {
    shown = found
    render(listed, previewList(found))
    update()
  }

  function preview() {
    shown = undefined
    update()
    render(status)
    render(listed, loading("Finding the streams…"))

    detach(find().then(present), (error) => render(listed, failure(error)))
  }

  /** @param {Preview} seen */
  async function eraseUnlessChanged(seen) {
    const query = { ...selection, forks: forks.checked ? "true" : undefined }
    const found = await find()

    const known = new Set([...seen.streams, ...seen.forks].map(keyOf))
    const added = [...found.forks, ...found.streams].find((stream) => !known.has(keyOf(stream)))
    if (added) {
      present(found)
      return render(status, failure(`Nothing was erased, because the selection now also has ${added.name}. Check the list, and erase again.`))
    }

    const progress = (/** @type {number} */ erased) => render(status, loading(`Erased ${count(erased, "stream")} so far. Keep this dialog open.`))
    const erasure = await erase(server, bucket, query, signal, progress)
    go(link(bucket, "", { erasure }))
  }

  const onsubmit = onSubmit(() => {
    if (!shown) return
    submit.disabled = true
    render(status, loading("Erasing…"))

    detach(eraseUnlessChanged(shown), (error) => {
      update()
      render(status, failure(explain(error)))
    })
  })

  const warning = note(
    "This erases ",
    h("strong", {}, userText(name)),
    ", with deleted streams, snapshots and attributes, also from disks and from the object store. That cannot be undone.",
  )
  const confirmation = field("Type the name in bold to confirm", typed)
  const withForks = h("label", { class: "choice" }, forks, "Also erase their forks")
  show(h("form", { class: "stack", onsubmit }, warning, listed, confirmation, withForks, status, div("line end", submit)))
  preview()
}

/** @param {Selected} stream */
const keyOf = ({ bucket = "", name }) => `${bucket}/${name}`

/**
 * @param {Context["server"]} server @param {string} bucket @param {Target["selection"]} selection
 * @param {boolean} withForks @param {AbortSignal} signal
 * @returns {Promise<Preview>}
 */
async function previewOf(server, bucket, selection, withForks, signal) {
  const { streams, hasMore } = await previewErasure(server, bucket, selection, signal)
  if (!withForks) return { streams, forks: [], hasMore }

  const all = await previewErasure(server, bucket, { ...selection, forks: "true" }, signal)
  if (all.hasMore) throw new Error("The selection is too large to name all its forks here. Use `ursula stream erase --forks --dry-run`.")

  const selected = new Set(streams.map(keyOf))
  return { streams, forks: all.streams.filter((stream) => !selected.has(keyOf(stream))), hasMore }
}

/** Nobody has chosen the forks, so each of them is named. @param {Preview} preview */
function previewList({ streams, forks, hasMore }) {
  if (streams.length === 0) return note("No stream is selected. The erasure still removes what earlier deletions have left on disks.")

  /** @param {Selected} stream */
  const item = ({ name, deleted, bucket }) => {
    const marks = [deleted && badge("plain", "deleted"), bucket && badge("warn", `in the bucket ${bucket}`)]
    return h("li", { class: "line" }, userText(name), marks)
  }

  const total = `${hasMore ? "More than " : ""}${count(streams.length, "stream")}${streams.length > LISTED_MAX ? ", such as" : ""}:`
  const own = [span("label", total), h("ul", { class: "selected", "aria-label": "Streams to erase" }, streams.slice(0, LISTED_MAX).map(item))]
  if (forks.length === 0) return own

  const others = h("ul", { class: "selected", "aria-label": "Forks to erase" }, forks.map(item))
  return [...own, span("label", `And ${count(forks.length, "fork")} outside this selection:`), others]
}

/** @param {unknown} error */
function explain(error) {
  if (!(error instanceof ApiError)) return error
  if (error.code === "stream_has_forks") return "Forks inherit these events. Choose “Also erase their forks”, and check the list."

  const isUnknown = error.status === 0 || error.status >= 500
  return isUnknown ? `${messageOf(error)} Some streams may be erased already. Erase again to finish.` : error
}

/** An element that says whether an erasure is done. @param {Context} context @param {string} id */
export function erasureNotice({ server, route, signal }, id) {
  const element = h("div", { role: "status" })
  const finished = new AbortController()

  const refresh = async () => {
    const { status, deadline } = await describeErasure(server, route.bucket, id, signal)
    if (status === "done") {
      finished.abort()
      return render(element, div("callout good", icon("check"), "The erasure is done: no disk and no object has the data any more."))
    }

    const latest = dateTime(Date.parse(deadline)).slice(0, 16)
    const text = `The streams are gone. The erasure is pending until their data has left disks and objects, by ${latest} at the latest.`
    render(element, div("callout", icon("clock"), text))
  }

  poll(STATUS_EVERY_MS, AbortSignal.any([signal, finished.signal]), refresh, (error) => render(element, failure(error)))
  return element
}
