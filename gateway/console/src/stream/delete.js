// The dialog that deletes a stream, once the user has typed its name, and the offer to bring it back.

import { listDeleted } from "../api/bucket.js"
import { hasStatus } from "../api/server.js"
import { Stream } from "../api/stream.js"
import { dateTime, duration, size } from "../lib/format.js"
import { detach } from "../lib/tasks.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { go, link, streamLink } from "../ui/links.js"
import { button, codeBlock, failure, field, input, note, openDialog, submitButton, table, userText } from "../ui/parts.js"

/** @typedef {import("../ui/links.js").Context} Context */

/** @param {Context} context @param {Stream} stream @param {number | undefined} createdAt Of the stream that the user sees. */
export function askToDelete({ signal: screen, keepsDeleted }, stream, createdAt) {
  const { server, bucket, name, path } = stream
  const { show, signal } = openDialog("Delete the stream", screen)
  const [status, submit, seconds] = [div(""), submitButton("Delete", { class: "button danger", disabled: true }), keepsDeleted()]
  const typed = input({ oninput: () => (submit.disabled = typed.value !== name) })
  const remove = async () => {
    if ((await stream.describe(signal)).createdAt !== createdAt) throw new Error("Another stream has this name now. Nothing was deleted")
    await server.send({ path, method: "DELETE" }, signal)
    go(link(bucket, "", { deleted: seconds && name }))
  }
  const onsubmit = onSubmit(() => detach(remove(), (error) => render(status, failure(error))))
  const after = seconds
    ? `This bucket keeps it for ${duration(seconds * 1000)}, so you can undo that.`
    : "This bucket keeps no deleted streams, so that cannot be undone."
  const warning = note("This deletes ", h("strong", {}, userText(name)), ` with its snapshots. ${after}`)
  show(h("form", { class: "stack", onsubmit }, warning, field("Type the name to confirm", typed), status, div("line end", submit)))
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
 * Fills an element if the bucket keeps a deleted stream of this name.
 * @param {Context} context @param {string} name @param {Element} target
 */
export function offerUndo(context, name, target) {
  const ask = async () => {
    const { streams } = await listDeleted(context.server, context.route.bucket, { prefix: name, limit: 100 }, context.signal)
    const latest = streams
      .filter((stream) => stream.name === name)
      .toSorted((a, b) => a.deleted_at.localeCompare(b.deleted_at))
      .at(-1)
    const text =
      latest && span("grow", userText(name), ` was deleted, and is kept until ${dateTime(Date.parse(latest.kept_until)).slice(0, 16)}.`)
    render(target, latest && div("callout", text, undeleteButton(context, latest, "Undo")))
  }
  // Without the permission to list, there is no offer.
  detach(ask(), () => undefined)
}

/** @param {Context} context @param {Awaited<ReturnType<typeof listDeleted>>["streams"]} streams */
export function deletedTable(context, streams) {
  const time = (/** @type {string} */ text) => span("figure", dateTime(Date.parse(text)).slice(0, 16))
  const rows = streams.map((one) => [
    userText(one.name),
    size(one.bytes),
    time(one.deleted_at),
    time(one.kept_until),
    undeleteButton(context, one, "Undelete"),
  ])
  return table("Deleted streams", ["Stream", "Size", "Deleted", "Kept until", "Action"], rows)
}
