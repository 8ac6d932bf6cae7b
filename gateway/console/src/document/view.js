// A stream as a document: the version at the playhead with what its edit changed, and the words for an event in a list.

import { count, number, oneLine } from "../lib/format.js"
import { pick, stringOf } from "../lib/json.js"
import { bytesAt, isBefore } from "../lib/offsets.js"
import { sleep } from "../lib/tasks.js"
import { div, h, render, span } from "../ui/dom.js"
import { button, failure, iconButton, loading } from "../ui/parts.js"
import { Edits } from "./edits.js"
import { LINES_MAX, linesOf } from "./lines.js"
import { Matches } from "./matches.js"
import { Pages } from "./page.js"
import { DocumentReader, updateIn } from "./reader.js"
import { QUERY_LENGTH_MAX } from "./search.js"
import { textAt } from "./state.js"
import { readPresence, readUpdate } from "./update.js"
import { rootsAt } from "./version.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {import("./edits.js").Phrase} Phrase
 */

/** @type {Record<string, string>} */
const TONES = { inserted: "good", deleted: "bad", damaged: "bad", waits: "warn", moved: "hue-1", set: "hue-1", formatted: "hue-1" }

/**
 * Whether editors of Yjs have written one of these events or, without events, a snapshot of the stream.
 * @param {import("../api/stream.js").Stream} stream @param {Entry[]} entries @param {AbortSignal} signal
 */
export async function isDocument(stream, entries, signal) {
  if (entries.length === 0) return hasSnapshotOfYjs(stream, signal)

  return entries.some((entry) => {
    const update = readUpdate(updateIn(entry) ?? "")
    return update ? update.items.length + update.deletions.length > 0 : presenceIn(entry)
  })
}

export class DocumentView {
  #head = div("document-head")
  #notices = div("document-notices")
  #pages = new Pages()
  #matches = new Matches((version) => this.#player.jump(this.reader.offsetOf(version)))
  #body = div("document-body", this.#pages.element, this.#matches.element)
  element = div("document", this.#head, this.#notices, this.#body)
  /** @type {{ history: unknown, version: number, lines: import("./lines.js").Line[] } | undefined} */
  #drawn
  /** @type {WeakMap<object, Edits>} */
  #edits = new WeakMap()
  /** Whether the view scrolls to the edit of each new version. */
  #followsEdits = true
  #mustReveal = false
  #player
  #redraw

  /** @param {import("../stream/player.js").Player} player @param {() => void} redraw @param {AbortSignal} signal */
  constructor(player, redraw, signal) {
    this.#player = player
    this.#redraw = redraw
    this.reader = new DocumentReader(player.stream, redraw, signal)

    // A person who scrolls through a live document must not be pulled to each keystroke.
    for (const type of ["wheel", "touchmove", "pointerdown", "keydown"]) {
      this.#pages.element.addEventListener(type, () => (this.#followsEdits = false), { passive: true })
    }
  }

  /** The next drawing scrolls to the edit, also if the version stays the same. */
  reveal() {
    this.#followsEdits = true
    this.#mustReveal = true
  }

  /** @param {string} wanted The text of the search. @param {() => void} showEvents */
  draw(wanted, showEvents) {
    const { reader } = this
    const { at } = this.#player
    const version = this.#versionAt(at)

    this.#head.hidden = version === undefined
    this.#body.hidden = reader.lacksBeginning || (version === undefined && !reader.isLoaded)
    this.#pages.element.hidden = version === undefined
    if (version !== undefined) {
      this.#drawText(version)
      this.#drawHead(version)
    }

    const query = reader.isLoaded ? wanted.slice(0, QUERY_LENGTH_MAX) : ""
    this.#matches.draw(reader.history, query, version ?? 0)
    render(this.#notices, this.#problems(showEvents), version === undefined && this.#absence(at))
  }

  /** An event in words, if it is an update or a presence. @param {Entry} entry */
  summary(entry) {
    const phrases = this.#phrasesOf(entry)
    return phrases && span("summary", phrases.map(phraseElement))
  }

  /** The text at an offset, if it is known. @param {string} offset @param {AbortSignal} signal */
  async textAt(offset, signal) {
    const { reader } = this
    while (reader.end < offset && !reader.isFull && !reader.lacksBeginning && !reader.error) await sleep(20, signal)

    const version = this.#versionAt(offset)
    return version === undefined ? undefined : textAt(reader.history, version)
  }

  /** Nothing if the history does not have it. @param {string | undefined} offset Missing for the tail. */
  #versionAt(offset) {
    const { reader } = this
    if (reader.lacksBeginning) return undefined
    if (offset === undefined) return reader.isLoaded ? reader.history.latest : undefined
    const isRead = reader.end !== "" && reader.start <= offset && !isBefore(reader.end, offset)
    return isRead ? reader.versionAt(offset) : undefined
  }

  /** @param {number} version */
  #drawText(version) {
    const { history, hasSnapshot } = this.reader
    let drawn = this.#drawn
    const isNew = drawn?.history !== history || drawn.version !== version
    if (!isNew && !this.#mustReveal) return

    if (isNew || !drawn) {
      const isSnapshot = hasSnapshot && version === 1
      drawn = { history, version, lines: linesOf(rootsAt(history, version, !isSnapshot)) }
    }
    this.#pages.show(drawn.lines, this.#followsEdits)
    this.#drawn = drawn
    this.#mustReveal = false
  }

  /** @param {number} version */
  #drawHead(version) {
    const pages = this.#pages
    /** @param {number} distance */
    const turn = (distance) => {
      this.#followsEdits = false
      pages.turn(distance)
      this.#redraw()
    }
    const pager = pages.count > 1 && [
      iconButton("back", "Previous page", () => turn(-1), { disabled: pages.index === 0 }),
      span("meta figure", `Page ${pages.index + 1} of ${pages.count}`),
      iconButton("forward", "Next page", () => turn(1), { disabled: pages.index === pages.count - 1 }),
    ]

    const total = `${this.reader.isLoaded ? "" : "at least "}${number(this.reader.history.latest)}`
    const place = version === 0 ? "Before the first edit" : `Edit ${number(version)} of ${total}`
    const phrases = version === 0 ? [] : this.#describe(version)
    render(this.#head, span("meta figure", place), span("summary", phrases.map(phraseElement)), pager)
  }

  /** Why there is no text. @param {string | undefined} at */
  #absence(at) {
    const { start, end, error, isFull, lacksBeginning } = this.reader
    if (error || isFull || lacksBeginning) return undefined
    if (at !== undefined && at < start) return div("callout", "The history was trimmed. It begins with a snapshot after this event.")

    const tail = this.#player.log.info?.tail ?? end
    const share = (bytesAt(end) - bytesAt(start)) / Math.max(1, bytesAt(tail) - bytesAt(start))
    return loading(`Reading the document… ${Math.floor(share * 100)} %`)
  }

  /** @param {() => void} showEvents */
  #problems(showEvents) {
    const { history, error, isFull, isLoaded, lacksBeginning } = this.reader
    const { damaged, waiting, latest } = history
    /** @param {number | undefined} version */
    const openEvents = (version) => {
      if (version) this.#player.jump(this.reader.offsetOf(version))
      showEvents()
    }
    /** @param {unknown} problem @param {number} [version] */
    const report = (problem, version) => failure(problem, button("Open as events", () => openEvents(version), { class: "button small" }))
    /** @param {string} text */
    const warn = (text) => h("div", { class: "callout warn", role: "status" }, text)

    const [firstDamaged] = damaged
    const damage = `This document is damaged. The text lacks ${count(damaged.size, "update")} that cannot be read.`
    return [
      !!error && report(error),
      lacksBeginning && report("The beginning of this document was trimmed, and no snapshot has it."),
      !!firstDamaged && report(damage, firstDamaged),
      isFull && report(`This document is too large for the console, which shows only its first ${count(latest, "edit")}.`),
      isLoaded && !isFull && waiting > 0 && warn("Some edits are not shown, because they build on one that the stream lacks."),
      this.#drawn?.lines.length === LINES_MAX && warn(`Only the first ${number(LINES_MAX)} lines are shown.`),
    ]
  }

  /** @param {Entry} entry @returns {Phrase[] | undefined} */
  #phrasesOf(entry) {
    if (updateIn(entry) === undefined) {
      const editor = presenceIn(entry)
      return editor && [{ verb: editor.hasLeft ? "left" : "cursor", object: oneLine(editor.name, 60) }]
    }

    const version = entry.next > this.reader.start ? this.#versionAt(entry.next) : undefined
    return version ? this.#describe(version) : [{ verb: "update", object: "" }]
  }

  /** @param {number} version @returns {Phrase[]} */
  #describe(version) {
    const { history, hasSnapshot } = this.reader
    const isSnapshot = hasSnapshot && version === 1 && !history.damaged.has(version)
    if (isSnapshot) return [{ verb: "snapshot", object: "of the edits that were trimmed" }]

    const edits = this.#edits.get(history) ?? new Edits(history)
    this.#edits.set(history, edits)
    return edits.describe(version)
  }
}

/** The snapshots of the fold have a general type. @param {import("../api/stream.js").Stream} stream @param {AbortSignal} signal */
async function hasSnapshotOfYjs(stream, signal) {
  const snapshots = await stream.snapshots(signal)
  if (snapshots.some(({ type }) => type.startsWith("application/x-yjs-update"))) return true

  const fold = await stream.foldProgress(signal).catch(() => undefined)
  return fold?.version === "yjs"
}

/** @param {Entry} entry */
function presenceIn({ text }) {
  const base64 = text[0] === "{" ? stringOf(pick(text, ["presence"])) : undefined
  return base64 === undefined ? undefined : readPresence(base64)
}

/** @param {Phrase} phrase */
const phraseElement = ({ verb, object }) => span("phrase", span(`type ${TONES[verb] ?? "plain"}`, verb), " ", span("json", object))
