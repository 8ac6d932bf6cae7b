// The dialog "Fork here": a fork at the playhead, optionally with another event in place of the current one.

import { ApiError } from "../api/server.js"
import { Stream } from "../api/stream.js"
import { clock, size } from "../lib/format.js"
import { indent } from "../lib/json.js"
import { bytesAt } from "../lib/offsets.js"
import { detach } from "../lib/tasks.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { link, streamLink } from "../ui/links.js"
import { codeBlock, failure, field, icon, input, loading, note, openDialog, submitButton, switcher, userText } from "../ui/parts.js"

/** @typedef {{ offset: string, body: string | undefined, copy: { from: string, until: string } | undefined }} Plan */

const EDIT_LENGTH_MAX = 256 << 10
/** The browser copies later events itself. */
const COPY_BYTES_MAX = 64 << 20
const COPY_PAGE = 10_000

/**
 * @param {import("./player.js").Player} player
 * @param {string | undefined} fold The preview that the user looks at.
 * @param {AbortSignal} screen
 */
export function askToFork({ stream, entry, position, log: { info } }, fold, screen) {
  if (!info || position === undefined) return
  const { show, signal } = openDialog("Fork here", screen)
  // A text area turns every line break into a line feed. They can be restored only if all were of one kind.
  const lineBreaks = [...new Set(entry?.kind === "text" ? entry.text.slice(0, EDIT_LENGTH_MAX).match(/\r\n?|\n/g) : [])]
  const isUtf8 = !/charset="?(?!utf-?8)\w/i.test(info.type)
  const canEdit = !!entry && isUtf8 && entry.kind !== "binary" && entry.text.length <= EDIT_LENGTH_MAX && lineBreaks.length <= 1
  const laterBytes = bytesAt(info.tail) - bytesAt(position)
  const canCopy = stream.isJson && laterBytes > 0 && laterBytes <= COPY_BYTES_MAX
  const editor = h("textarea", { name: "event", rows: 12, spellcheck: "false" })
  editor.value = canEdit ? (entry.kind === "json" ? indent(entry.text) : entry.text) : ""
  const editing = field("Event", editor)
  editing.hidden = true
  /** @param {string} value @param {string} label */
  const choice = (value, label) => {
    const onchange = () => (editing.hidden = value !== "edit")
    return h("label", { class: "choice" }, h("input", { type: "radio", name: "place", value, checked: value === "after", onchange }), label)
  }
  const [status, submit] = [div(""), submitButton([icon("fork"), "Create fork"])]

  const onsubmit = onSubmit((value) => {
    const create = async () => {
      const fork = new Stream(stream.server, stream.bucket, value("name"))
      const place = value("place")
      const body =
        place !== "edit" ? undefined : stream.isJson ? batchOf(editor.value) : editor.value.replaceAll("\n", lineBreaks[0] ?? "\n")
      const offset = place === "after" || !entry ? position : entry.offset
      const copy = value("copy") ? { from: position, until: info.tail } : undefined
      const tail = await createFork(stream, fork, info.type, { offset, body, copy }, signal)
      show(created(stream, fork, tail, fold))
    }
    submit.disabled = true
    render(status, loading("Creating the fork…"))
    detach(create(), (error) => {
      submit.disabled = false
      render(status, failure(error))
    })
  })
  const places = [choice("after", "Keep this event"), entry && choice("before", "Leave it out"), canEdit && choice("edit", "Replace it")]
  show(
    h(
      "form",
      { class: "stack", onsubmit },
      note("The fork shares the earlier events and continues on its own. This stream does not change."),
      field("Name", input({ name: "name", value: `${stream.name}-fork`, required: true })),
      entry && h("div", { class: "line", role: "radiogroup", "aria-label": "The event at the playhead" }, places),
      editing,
      canCopy &&
        h(
          "label",
          { class: "choice" },
          h("input", { type: "checkbox", name: "copy" }),
          `Append a copy of the later events (${size(laterBytes)}, as of ${clock(stream.server.now()).slice(0, 8)})`,
        ),
      status,
      div("line end", submit),
    ),
  )
}

/** A batch of one message, so that an array stays one message. @param {string} text */
function batchOf(text) {
  try {
    JSON.parse(text)
  } catch (error) {
    throw new Error(`The event is not valid JSON: ${error instanceof Error ? error.message : ""}`, { cause: error })
  }
  return `[${text}]`
}

/**
 * Returns the tail of the fork.
 * @param {Stream} source
 * @param {Stream} fork
 * @param {string} type
 * @param {Plan} plan
 * @param {AbortSignal} signal
 */
async function createFork({ server, path }, fork, type, { offset, body, copy }, signal) {
  const headers = { "Content-Type": type, "Stream-Forked-From": `/${path}`, "Stream-Fork-Offset": offset }
  let reply = await server.send({ path: fork.path, method: "PUT", headers, ...(body === undefined ? {} : { body }) }, signal)
  if (reply.status !== 201) throw new ApiError(409, "stream_exists", "a stream of this name exists: choose another name")
  const producer = { "Content-Type": type, "Producer-Id": "console", "Producer-Epoch": "0" }
  let { from, until } = copy ?? { from: offset, until: offset }
  try {
    for (let sequence = 0; from < until; sequence++) {
      const page = await server.send({ path, query: { offset: from, until, limit: COPY_PAGE } }, signal)
      const headers = { ...producer, "Producer-Seq": String(sequence) }
      reply = await server.send({ path: fork.path, method: "POST", headers, body: page.text, isRepeatable: true }, signal)
      from = page.headers.get("stream-next-offset") ?? until
    }
  } catch (error) {
    throw error instanceof ApiError ? new Error(`The fork exists, but lacks some of the later events: ${error.message}`) : error
  }
  return reply.headers.get("stream-next-offset") ?? offset
}

/** @param {Stream} source @param {Stream} fork @param {string} tail @param {string | undefined} fold */
function created(source, fork, tail, fold) {
  const { server, bucket, name, path } = fork
  const [address, text] = [JSON.stringify(server.base.href.slice(0, -1)), JSON.stringify(name)]
  const snippets = {
    curl: server.curl({ path, query: { offset: tail, live: "sse" } }),
    TypeScript: `const u = ursula(${address}, { bucket: "${bucket}" })\nconst run = u.stream(${text})`,
    Python: `u = Ursula(${address}, bucket="${bucket}")\nrun = u.stream(${text})`,
  }
  const code = div("stack")
  /** @param {keyof typeof snippets} language */
  const choose = (language) =>
    render(
      code,
      div(
        "line",
        span("label grow", "Resume there"),
        switcher("Language", { TypeScript: "TypeScript", Python: "Python", curl: "curl" }, language, choose),
      ),
      codeBlock(snippets[language]),
    )
  choose("TypeScript")
  return [
    h("div", { class: "callout good", role: "status" }, icon("check"), span("", "Created ", h("strong", {}, userText(name)))),
    code,
    div(
      "line end",
      h("a", { class: "button", href: streamLink(fork, { fold }) }, "Open the fork"),
      h(
        "a",
        { class: "button primary", href: link(bucket, "compare", { left: source.path, right: path, fold }) },
        icon("compare"),
        "Compare both",
      ),
    ),
  ]
}
