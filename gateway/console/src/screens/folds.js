// The folds of a bucket, where they have stopped, and a preview of a built-in fold.

import { listRequest, listStreams } from "../api/bucket.js"
import { ApiError } from "../api/server.js"
import { Stream, isJsonType, isStop } from "../api/stream.js"
import { count, oneLine } from "../lib/format.js"
import { Latest, detach, poll } from "../lib/tasks.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { link, streamLink } from "../ui/links.js"
import { badge, codeBlock, emptyState, failure, field, input, loading, note, submitButton, table, userText } from "../ui/parts.js"
import { ValueView, entrySummary } from "../ui/values.js"

/**
 * @typedef {import("../ui/links.js").Context} Context
 * @typedef {{ name: string, prefix: string | null, version: string, skipRefused?: boolean }} Fold
 * @typedef {{ stream: Stream, problem: string | undefined, entry: import("../api/stream.js").Entry | undefined }} Check
 */

/** So many of the most recent streams of each fold are checked. */
const CHECKED = 10
const CHECK_EVERY_MS = 15_000

/** @param {Context} context @returns {import("../ui/links.js").Screen} */
export function foldsScreen(context) {
  const { server, route, signal } = context
  const request = { path: `${encodeURIComponent(route.bucket)}/__ds/folds` }
  const content = div("stack", loading())
  /** By the name of the fold. @type {Map<string, Check[]>} */
  const checks = new Map()
  const refresh = async () => {
    /** @type {{ folds: Fold[] }} */
    const { folds } = await server.json(request, signal)
    const draw = () => render(content, folds.length === 0 ? noFolds(context) : foldTable(route.bucket, folds, checks))
    draw()
    for (const fold of folds) {
      checks.set(fold.name, await check(context, fold))
      draw()
    }
  }
  poll(CHECK_EVERY_MS, signal, refresh, (error) => render(content, failure(error)))
  return { element: div("page", h("h1", {}, "Folds"), content, previewCard(context)), title: "Folds", requests: () => [request] }
}

/** @param {Context} context @param {Fold} fold */
async function check({ server, route: { bucket }, signal }, fold) {
  const { streams } = await listStreams(
    server,
    listRequest(bucket, { order: "recent", prefix: fold.prefix || undefined, limit: CHECKED }),
    signal,
  )
  /** @type {Check[]} */
  const checks = []
  for (const { name, type } of streams) {
    const stream = new Stream(server, bucket, name)
    stream.isJson = isJsonType(type)
    try {
      const { fold: used, problem, at } = await stream.foldProgress(signal)
      const hasStopped = isStop(problem)
      if (used === fold.name)
        checks.push({ stream, problem, entry: hasStopped ? (await stream.forwards(at, 1, signal)).entries[0] : undefined })
    } catch (error) {
      if (!(error instanceof ApiError)) throw error
      // Other statuses mean that the stream is gone, has no fold, or is still being folded.
      if (error.status === 409 && fold.prefix !== null)
        checks.push({ stream, problem: "it cannot compute any state of this stream", entry: undefined })
    }
  }
  return checks
}

/** @param {string} bucket @param {Fold[]} folds @param {Map<string, Check[]>} checks */
function foldTable(bucket, folds, checks) {
  const rows = folds.map(({ name, prefix, version, skipRefused }) => {
    const checked = checks.get(name)
    const failing = checked?.filter(({ problem }) => problem).length
    const health = !checked
      ? span("muted", "checking…")
      : failing
        ? badge("bad", `${failing} of ${checked.length} failing`)
        : checked.length === 0
          ? span("muted", "none")
          : badge("good", `${count(checked.length, "stream")} fine`)
    const scope =
      prefix === null ? "streams that choose it" : h("a", { href: link(bucket, "", { prefix }) }, prefix ? userText(prefix) : "all streams")
    return [span("name", name), scope, h("code", { title: version }, oneLine(version, 44)), skipRefused ? "are skipped" : "stop it", health]
  })
  const problems = folds
    .flatMap(({ name }) => checks.get(name) ?? [])
    .flatMap(({ stream, problem, entry }) => {
      if (!problem) return []
      const href = streamLink(stream, { at: entry?.next })
      return div(
        "card",
        div("card-head", h("h2", {}, h("a", { href }, userText(stream.name)))),
        div("card-body", failure(`The fold reports: ${problem}`)),
        entry && h("a", { class: "row", href }, entrySummary(entry)),
      )
    })
  return [table("Folds", ["Fold", "Applies to", "Version", "Refused events", "Latest streams"], rows), ...problems]
}

/** @param {Context} context */
function noFolds({ server, route }) {
  const push = server.curl({
    path: `${encodeURIComponent(route.bucket)}/__ds/folds/totals`,
    method: "PUT",
    query: { prefix: "orders/" },
    body: "sum /amount by /customer",
  })
  return div(
    "card welcome",
    emptyState(
      server.hasToken ? "No folds that this token can see" : "No folds",
      note("A fold computes the state of streams from their events. Try one below, then push it:"),
      codeBlock(push),
    ),
  )
}

/** @param {Context} context */
function previewCard({ server, route, signal }) {
  const result = div(
    "card-body",
    note(
      "Built-in folds: ",
      h("code", {}, "latest, merge, text, count, sum"),
      ", each with an optional value and ",
      h("code", {}, "by /key"),
      "; also ",
      h("code", {}, "json-patch, ag-ui, state, yjs"),
      ".",
    ),
  )
  const previews = new Latest(signal)
  const onsubmit = onSubmit((value) => {
    const fold = value("fold").trim()
    const preview = async () => {
      const stream = new Stream(server, route.bucket, value("stream"))
      const { kind, text, bytes, problem } = await stream.state(undefined, fold, previews.begin())
      const open = h("a", { href: streamLink(stream, { tab: "state", fold }) }, "Step through the stream with this fold")
      const draw = () =>
        render(
          result,
          problem && failure(`The fold reports: ${problem}`),
          kind === "json" ? view.tree(text) : kind === "text" ? view.text(text) : view.hex(bytes),
          note(open.cloneNode(true)),
        )
      /** @type {ValueView} */
      const view = new ValueView(draw)
      draw()
    }
    render(result, loading("Computing the state…"))
    detach(preview(), (error) => render(result, failure(error)))
  })
  const fields = [
    field("Stream", input({ name: "stream", required: true })),
    field("Built-in fold", input({ name: "fold", required: true, pattern: ".*\\S.*", placeholder: "count by /type" })),
  ]
  return div(
    "card",
    div("card-head", h("h2", { class: "grow" }, "Preview a fold"), span("muted", "Nothing is stored")),
    h("form", { class: "form", onsubmit }, fields, submitButton("Preview")),
    result,
  )
}
