// The dialog that deletes a stream, once the user has typed its name, and the offer to bring it back.

import { listDeleted } from "../api/bucket.js"
import { hasStatus } from "../api/server.js"
import { Stream } from "../api/stream.js"
import { dateTime, duration, size } from "../lib/format.js"
import { detach, poll } from "../lib/tasks.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { go, link, streamLink } from "../ui/links.js"
import { button, codeBlock, failure, field, input, loading, note, openDialog, submitButton, table, userText } from "../ui/parts.js"
import { askToErase, targetOfStream } from "./erase.js"

/** @typedef {import("../ui/links.js").Context} Context */

const OFFER_EVERY_MS = 3000

/** @param {Context} context @param {Stream} stream @param {number | undefined} createdAt Of the stream that the user sees. */
export function askToDelete(context, stream, createdAt) {
  const { server, bucket, name, path } = stream
  const { show, close, signal } = openDialog("Delete the stream", context.signal)
  const [status, submit, seconds] = [div(""), submitButton("Delete", { class: "button danger", disabled: true }), context.keepsDeleted()]
  const typed = input({ oninput: () => (submit.disabled = typed.value !== name) })

  const remove = async () => {
    if ((await stream.describe(signal)).createdAt !== createdAt) throw new Error("Another stream has this name now. Nothing was deleted")

    render(status, loading("Deleting…"))
    await server.send({ path, method: "DELETE" }, signal)
    go(link(bucket, "", { deleted: seconds && name }))
  }
  const onsubmit = onSubmit(() => {
    submit.disabled = true
    render(status, loading("Waiting for the server. Close this dialog to keep the stream."))
    detach(remove(), (error) => {
      submit.disabled = false
      render(status, failure(error))
    })
  })

  const eraseInstead = () => {
    close()
    askToErase(context, targetOfStream(name))
  }
  const actions = div("line end", context.may("erase", name) && button("Erase instead…", eraseInstead), submit)

  const after = seconds
    ? `This bucket keeps it for ${duration(seconds * 1000)}, so you can undo that.`
    : "This bucket keeps no deleted streams, so that cannot be undone."
  const warnings = [
    note("This deletes ", h("strong", {}, userText(name)), ` with its snapshots. ${after}`),
    note("A fork keeps the events that it shares with this stream, and the name stays taken until the last fork is deleted."),
    note("Deleted data can stay on disks and in the object store, by default for up to 30 days. An erasure removes it there, too."),
  ]
  show(h("form", { class: "stack", onsubmit }, warnings, field("Type the name to confirm", typed), status, actions))
}

/** @param {Context} context @param {{ name: string, id: string }} deleted @param {string} label */
function undeleteButton({ server, route: { bucket }, signal }, { name, id }, label) {
  const work = async () => (await new Stream(server, bucket, name).undelete(id, signal), go(streamLink({ bucket, name })))
  /** @param {unknown} error */
  const report = (error) => {
    const { show } = openDialog("The stream is still deleted", signal)
    if (!hasStatus(error, 409)) return show(failure(error))

    const command = server.command("stream undelete", bucket, name, "--id", id, "--as", "NEW_NAME")
    show(failure("Another stream has its name. Delete that one first, or choose another name with this command"), codeBlock(command))
  }
  return button(label, () => detach(work(), report), { class: "button small" })
}

/**
 * Fills an element while the bucket keeps a deleted stream of this name.
 * @param {Context} context @param {string} name @param {Element} target @param {AbortSignal} signal
 */
export function offerUndo(context, name, target, signal) {
  const ask = async () => {
    const { streams } = await listDeleted(context.server, context.route.bucket, { prefix: name, limit: 100 }, signal)
    const latest = streams
      .filter((stream) => stream.name === name)
      .toSorted((a, b) => a.deleted_at.localeCompare(b.deleted_at))
      .at(-1)
    const text =
      latest && span("grow", userText(name), ` was deleted, and is kept until ${dateTime(Date.parse(latest.kept_until)).slice(0, 16)}.`)
    render(target, latest && div("callout", text, undeleteButton(context, latest, "Undo")))
  }
  // Without the permission to list, there is no offer.
  poll(OFFER_EVERY_MS, signal, ask, () => render(target))
}

/** @param {Context} context @param {Awaited<ReturnType<typeof listDeleted>>["streams"]} streams */
export function deletedTable(context, streams) {
  const time = (/** @type {string} */ text) => span("figure", dateTime(Date.parse(text)).slice(0, 16))
  const rows = streams.map((one) => [
    userText(one.name),
    size(one.bytes),
    time(one.deleted_at),
    time(one.kept_until),
    span(
      "line",
      undeleteButton(context, one, "Undelete"),
      context.may("erase", one.name) && button("Erase…", () => askToErase(context, targetOfStream(one.name)), { class: "button small" }),
    ),
  ])
  return table("Deleted streams", ["Stream", "Size", "Deleted", "Kept until", "Action"], rows)
}
