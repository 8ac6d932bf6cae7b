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
  let isPreviewed = false

  const update = () => (submit.disabled = !isPreviewed || typed.value !== name)
  const submit = submitButton("Erase", { class: "button danger", disabled: true })
  const typed = input({ oninput: update })
  const forks = h("input", { type: "checkbox", onchange: () => preview() })
  const query = () => ({ ...selection, forks: forks.checked ? "true" : undefined })

  function preview() {
    isPreviewed = false
    update()
    render(listed, loading("Finding the streams…"))

    const work = previewErasure(server, bucket, query(), previews.begin()).then((found) => {
      render(listed, previewList(found))
      isPreviewed = true
      update()
    })
    detach(work, (error) => render(listed, failure(error)))
  }

  const onsubmit = onSubmit(() => {
    submit.disabled = true
    render(status, loading("Erasing…"))

    const progress = (/** @type {number} */ erased) => render(status, loading(`Erased ${count(erased, "stream")} so far. Keep this dialog open.`))
    const work = erase(server, bucket, query(), signal, progress).then((erasure) => go(link(bucket, "", { erasure })))
    detach(work, (error) => {
      update()
      render(status, failure(explain(error)))
    })
  })

  const warning = note(
    "This erases ",
    h("strong", {}, userText(name)),
    ", with deleted streams, snapshots and attributes, also from disks and from the object store. That cannot be undone.",
  )
  const confirmation = field("Type the name to confirm", typed)
  const withForks = h("label", { class: "choice" }, forks, "Also erase their forks")
  show(h("form", { class: "stack", onsubmit }, warning, listed, confirmation, withForks, status, div("line end", submit)))
  preview()
}

/** @param {Awaited<ReturnType<typeof previewErasure>>} preview */
function previewList({ streams, hasMore }) {
  if (streams.length === 0) return note("No stream is selected. The erasure still removes what earlier deletions have left on disks.")

  const items = streams.slice(0, LISTED_MAX).map(({ name, deleted, bucket }) => {
    const marks = [deleted && badge("plain", "deleted"), bucket && badge("warn", `in the bucket ${bucket}`)]
    return h("li", { class: "line" }, userText(name), marks)
  })
  const total = `${hasMore ? "More than " : ""}${count(streams.length, "stream")}${streams.length > LISTED_MAX ? ", such as" : ""}:`
  return [span("label", total), h("ul", { class: "selected", "aria-label": "Streams to erase" }, items)]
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
