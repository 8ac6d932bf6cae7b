// The dialog that deletes a stream, once the user has typed its name.

import { detach } from "../lib/tasks.js"
import { div, h, onSubmit, render } from "../ui/dom.js"
import { go, link } from "../ui/links.js"
import { failure, field, input, note, openDialog, submitButton, userText } from "../ui/parts.js"

/**
 * @param {import("../api/stream.js").Stream} stream
 * @param {number | undefined} createdAt Of the stream that the user sees.
 * @param {AbortSignal} screen
 */
export function askToDelete(stream, createdAt, screen) {
  const { server, bucket, name, path } = stream
  const { show, signal } = openDialog("Delete the stream", screen)
  const [status, submit] = [div(""), submitButton("Delete", { class: "button danger", disabled: true })]
  const typed = input({ oninput: () => (submit.disabled = typed.value !== name) })
  const remove = async () => {
    if ((await stream.describe(signal)).createdAt !== createdAt) throw new Error("Another stream has this name now. Nothing was deleted")
    await server.send({ path, method: "DELETE" }, signal)
    go(link(bucket))
  }
  const onsubmit = onSubmit(() => detach(remove(), (error) => render(status, failure(error))))
  const warning = note(
    "This deletes ",
    h("strong", {}, userText(name)),
    " with its snapshots. It can be brought back only if its bucket keeps deleted streams.",
  )
  show(h("form", { class: "stack", onsubmit }, warning, field("Type the name to confirm", typed), status, div("line end", submit)))
}
