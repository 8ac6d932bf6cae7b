// The dialog "Fork here": a fork at the playhead, optionally with another message or event in place of the current one.

import { ApiError, hasStatus, ignoreRefusal } from "../api/server.js"
import { Stream, inHeader, numbered, producerOf } from "../api/stream.js"
import { clock, count, size } from "../lib/format.js"
import { fields, indent, objectOf, stringOf, stringify } from "../lib/json.js"
import { bytesAt } from "../lib/offsets.js"
import { detach, sleep } from "../lib/tasks.js"
import { checkName, editedEvents, frameworkOf, proposedName, resumeLines } from "../run/forks.js"
import { checkpointBefore } from "../run/langgraph.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { link, streamLink } from "../ui/links.js"
import {
  codeBlock,
  failure,
  field,
  icon,
  input,
  isInternal,
  loading,
  note,
  openDialog,
  submitButton,
  switcher,
  userText,
} from "../ui/parts.js"

/**
 * @typedef {import("./player.js").Player} Player
 * @typedef {{ offset: string, body: string | undefined, copy: { from: string, until: string } | undefined, attributes: string }} Plan
 * @typedef {{ label: string, noun: string, text: string, offset: string, end: string, body: (text: string) => string }} Edit
 */

const EDIT_LENGTH_MAX = 256 << 10
/** The browser copies later events itself. */
const COPY_BYTES_MAX = 64 << 20
const COPY_PAGE = 10_000
/** Attributes that describe what has happened in the source. The fork gets the others. */
const OF_THE_RUN = /^(status|error|tokens|duration_ms|run)$/

/**
 * What can take the place of the message or event at the playhead. Nothing if an edit would have no effect.
 * @param {Player} player @param {string} type @param {ReturnType<typeof frameworkOf>} use @param {AbortSignal} signal
 * @returns {Promise<Edit | undefined>}
 */
async function editOf({ stream, entry, item, position = "", reader: { agent } }, type, { framework, isRecord }, signal) {
  if (!entry || isRecord) return undefined
  const text = item?.parts.find(({ kind }) => kind === "text")?.text ?? ""
  if (agent && item?.edit && !item.isCut && position <= item.last && text.length <= EDIT_LENGTH_MAX && stream.isJson) {
    const event = (await stream.entryBefore(item.first, signal))?.text ?? ""
    const events = (/** @type {string} */ text) => editedEvents(agent, item, event, text)
    const body = (/** @type {string} */ text) => (text.trim() ? `[${events(text)}]` : fail("A message needs a text"))
    if (events(text)) return { label: "Edit this message", noun: "Message", text, offset: item.offset, end: item.last, body }
  }
  // A text area turns every line break into a line feed. They can be restored only if all were of one kind.
  const lineBreaks = [...new Set(entry.kind === "text" ? entry.text.slice(0, EDIT_LENGTH_MAX).match(/\r\n?|\n/g) : [])]
  const isUtf8 = !/charset="?(?!utf-?8)\w/i.test(type)
  if (framework || !isUtf8 || entry.kind === "binary" || entry.text.length > EDIT_LENGTH_MAX || lineBreaks.length > 1) return undefined
  const body = stream.isJson ? batchOf : (/** @type {string} */ text) => text.replaceAll("\n", lineBreaks[0] ?? "\n")
  return {
    label: "Replace it",
    noun: "Event",
    text: entry.kind === "json" ? indent(entry.text) : entry.text,
    offset: entry.offset,
    end: position,
    body,
  }
}

/** @param {string} message @returns {never} */
function fail(message) {
  throw new Error(message)
}

/**
 * @param {Player} player
 * @param {string} attributes Those of the stream.
 * @param {string | undefined} fold The preview that the user looks at.
 * @param {AbortSignal} screen
 */
export async function askToFork(player, attributes, fold, screen) {
  while (player.reader.isBusy) await sleep(20, screen)
  const { stream, entry, item, position, log, reader } = player
  const { info } = log
  if (!info || position === undefined) return
  const all = fields(attributes)
  const use = frameworkOf(reader.agent, stream.name, stringOf(all.get("framework")))
  const { framework } = use
  const edit = await editOf(player, info.type, use, screen)
  const name = await freeName(stream, proposedName(framework, stream.name), screen)
  const { show, signal } = openDialog("Fork here", screen)
  const [{ agent }, start] = [reader, edit?.offset ?? entry?.offset]
  const before = start && agent?.format === "langgraph" ? checkpointBefore(agent, start) : start
  const others = agent?.items.filter((other) => other !== item && other.kind === "message" && other.first === item?.first).length ?? 0
  const laterBytes = bytesAt(info.tail) - bytesAt(position)
  // Later events of a framework would put the old text back.
  const canCopy = stream.isJson && !framework && laterBytes > 0 && laterBytes <= COPY_BYTES_MAX
  const editor = h("textarea", { name: "event", rows: 12, spellcheck: "false" })
  editor.value = edit?.text ?? ""
  const editing = field(edit?.noun ?? "", editor)
  editing.hidden = true
  /** @param {string} value @param {string} label */
  const choice = (value, label) => {
    const onchange = () => (editing.hidden = value !== "edit")
    return h("label", { class: "choice" }, h("input", { type: "radio", name: "place", value, checked: value === "after", onchange }), label)
  }
  const [status, submit] = [div(""), submitButton([icon("fork"), "Create fork"])]

  const onsubmit = onSubmit((value) => {
    const create = async () => {
      const [fork, place] = [new Stream(stream.server, stream.bucket, value("name")), value("place")]
      if (framework) checkName(framework, stream.name, fork.name)
      const offset = (place === "before" ? before : place === "edit" ? start : undefined) ?? position
      const events = place === "edit" ? edit?.body(editor.value) : undefined
      // A framework would wait for a turn that is still open.
      const closing = framework && place !== "before" && item && position <= item.last && item.closing && stringify(item.closing)
      const body = closing ? `[${events ? `${events.slice(1, -1)},` : ""}${closing}]` : events
      const copy = value("copy") ? { from: place === "after" ? position : (edit?.end ?? position), until: info.tail } : undefined
      const inherited = [...all].filter(([key]) => !isInternal(key) && !OF_THE_RUN.test(key))
      const tail = await createFork(stream, fork, info.type, { offset, body, copy, attributes: objectOf(inherited) }, signal)
      show(await warningOfFold(stream, fork, signal), created(stream, fork, tail, fold, framework))
    }
    submit.disabled = true
    render(status, loading("Creating the fork…"))
    detach(create(), (error) => {
      submit.disabled = false
      render(status, failure(error))
    })
  })
  const noun = (edit?.noun ?? "event").toLowerCase()
  const places = [choice("after", `Keep this ${noun}`), before && choice("before", "Leave it out"), edit && choice("edit", edit.label)]
  const hint = use.isRecord
    ? " It is the record of a run, which no agent reads, so an edit would have no effect."
    : framework && !edit && " To edit a message, choose it first. Some cannot be edited."
  show(
    h(
      "form",
      { class: "stack", onsubmit },
      note("The fork shares the earlier events and continues on its own. This stream does not change.", hint),
      field("Name", input({ name: "name", value: name, required: true })),
      entry && h("div", { class: "line", role: "radiogroup", "aria-label": `The ${noun} at the playhead` }, places),
      others > 0 && note(`Its event also has ${count(others, "other message")}. An event is kept or left out as a whole.`),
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

/** The proposed name, or that name with the first number that no stream has. @param {Stream} source @param {string} proposed @param {AbortSignal} signal */
async function freeName({ server, bucket }, proposed, signal) {
  for (let copy = 1; ; copy++) {
    const name = numbered(proposed, copy)

    try {
      await server.send({ path: new Stream(server, bucket, name).path, method: "HEAD" }, signal)
    } catch (error) {
      // Forks keep the name of a deleted stream. After another refusal, the creation names the cause.
      if (!hasStatus(error, 410)) return ignoreRefusal(error) ?? name
    }
  }
}

/** A fold applies by the prefix of a name. @param {Stream} source @param {Stream} fork @param {AbortSignal} signal */
async function warningOfFold(source, fork, signal) {
  /** Undefined if the server cannot tell yet. @param {Stream} stream */
  const foldOf = (stream) =>
    stream.foldProgress(signal).then(
      ({ fold }) => fold,
      (error) => (hasStatus(error, 404) ? "" : undefined),
    )

  const [before, after] = [await foldOf(source), await foldOf(fork)]
  if (!before || after === undefined || after === before) return undefined

  const result = after ? `the fold ${after} computes its state` : "it has no state"
  return div("callout warn", `The name of the fork is outside the prefix of the fold ${before}, so ${result}.`)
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
async function createFork({ server, path }, fork, type, { offset, body, copy, attributes }, signal) {
  const headers = {
    "Content-Type": type,
    "Stream-Forked-From": `/${path}`,
    "Stream-Fork-Offset": offset,
    "Stream-Attributes": inHeader(attributes),
  }
  let reply = await server.send({ path: fork.path, method: "PUT", headers, ...(body === undefined ? {} : { body }) }, signal)
  if (reply.status !== 201) throw new ApiError(409, "stream_exists", "a stream of this name exists: choose another name")
  const produce = producerOf(fork, signal)
  let { from, until } = copy ?? { from: offset, until: offset }
  try {
    while (from < until) {
      const page = await server.send({ path, query: { offset: from, until, limit: COPY_PAGE } }, signal)
      reply = await produce(page.text)
      from = page.headers.get("stream-next-offset") ?? until
    }
  } catch (error) {
    throw error instanceof ApiError ? new Error(`The fork exists, but lacks some of the later events: ${error.message}`) : error
  }
  return reply.headers.get("stream-next-offset") ?? offset
}

/**
 * @param {Stream} source @param {Stream} fork @param {string} tail @param {string | undefined} fold
 * @param {import("../run/forks.js").Framework | undefined} framework
 */
function created(source, fork, tail, fold, framework) {
  const { server, bucket, name, path } = fork
  // A JSON string is a literal in both languages.
  const [address, bucketText, text] = [server.base.href.slice(0, -1), bucket, name].map((value) => JSON.stringify(value))
  const general = {
    TypeScript: `const u = ursula(${address}, { bucket: ${bucketText} })\nconst run = u.stream(${text})`,
    Python: `u = Ursula(${address}, bucket=${bucketText})\nrun = u.stream(${text})`,
    curl: server.curl({ path, query: { offset: tail, live: "sse" } }),
  }
  /** @type {Record<string, string>} */
  const snippets = framework ? resumeLines(framework, name, server.base.href + encodeURIComponent(bucket)) : general
  const languages = Object.keys(snippets)
  const code = div("stack")
  /** @param {string} language */
  const choose = (language) =>
    render(
      code,
      div(
        "line",
        span("label grow", "Resume there"),
        switcher("Language", Object.fromEntries(languages.map((name) => [name, name])), language, choose),
      ),
      codeBlock(snippets[language] ?? ""),
    )
  choose(languages[0] ?? "")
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
