// Editors open, edit, go offline, disconnect, compact, remount and close in a seeded order.
// The model is the set of edits that were reported as saved: each editor that opens later must see them.
// A snapshot must have all edits before its offset, and none that the server has not received.
//
// An edit inserts or deletes one character that no other edit has.
import assert from "node:assert/strict"
import type { IncomingMessage } from "node:http"
import { setTimeout as sleep } from "node:timers/promises"

import type { ursula } from "ursula-client"
import type { YjsProvider } from "ursula-client/yjs"
import * as Y from "yjs"

import { randomOf } from "./network.js"
import type { Link, Network } from "./network.js"
import { eventually, freshName } from "./processes.js"
import type { Server } from "./processes.js"

/** The library under test. */
export interface Library {
  ursula: typeof ursula
  YjsProvider: typeof YjsProvider
}

/** Streams below this prefix have the fold `yjs`. */
export const FOLDED = "folded"
const STEPS = 60
const EDITORS_MAX = 4

type Edit = { character: string; isInsertion: boolean }

interface Editor {
  link: Link
  doc: Y.Doc
  /** The edits of this document, also those with earlier providers. */
  edits: Edit[]
  provider: YjsProvider
}

export class Trial {
  /** How often the cases that matter have occurred. */
  readonly seen = { saved: 0, rejectedCloses: 0, snapshots: 0, trims: 0 }
  readonly #random: () => number
  readonly #name: string
  readonly #isFolded: boolean
  readonly #keepsHistory: boolean
  /** Whether editors stay long enough to publish several snapshots. */
  readonly #isCalm: boolean
  /** The providers of earlier commits cannot. */
  readonly #canDisconnect: boolean
  readonly #editors: Editor[] = []
  readonly #links: Link[] = []
  readonly #saved = new Set<Edit>()
  /** Characters that any editor has deleted. The deletion may be stored without a report. */
  readonly #deleted = new Set<string>()
  /** The appends that have reached the server, each with the offset after it once it is stored. */
  readonly #appends: { updates: Uint8Array[]; next?: string }[] = []
  readonly #pending: Promise<unknown>[] = []
  readonly #violations: string[] = []
  readonly #log: string[] = []
  #characters = 0
  #isEnding = false

  constructor(
    private readonly library: Library,
    private readonly server: Server,
    private readonly network: Network,
    private readonly seed: number,
    /** How long the trial waits for an editor that closes. */
    private readonly closeMs: number,
  ) {
    this.#random = randomOf(seed)
    this.#isFolded = seed % 3 === 1
    this.#canDisconnect = "disconnect" in library.YjsProvider.prototype
    this.#isCalm = seed % 2 === 1
    this.#keepsHistory = seed % 5 === 0
    this.#name = freshName(this.#isFolded ? FOLDED : "plain")
  }

  /** @throws with the violations and the steps that led to them */
  async run(): Promise<void> {
    try {
      for (let step = 0; step < STEPS; step += 1) {
        await this.#step()
        for (const editor of this.#editors) if (editor.provider.status === "saved") this.#noteSaved(editor.edits)
      }
      await this.#finish()
    } finally {
      while (this.#editors[0]) this.#close(this.#editors[0])
      await Promise.all(this.#pending)
      for (const link of this.#links) link.close()
    }
    assert.deepEqual(this.#violations, [], `seed ${this.seed}: ${this.#violations[0]}\n${this.#log.join(", ")}`)
  }

  /** The requests of providers that were destroyed. */
  get late(): string[] {
    return this.#links.flatMap(({ late }) => late)
  }

  async #step(): Promise<void> {
    const editor = this.#editors[this.#below(this.#editors.length)]
    const choice = editor ? this.#below(100) : 0
    const step = (name: string) => this.#log.push(`${name} ${editor?.link.id}`)
    if (!editor || choice < 10) {
      if (this.#editors.length < EDITORS_MAX) this.#editors.push(this.#open(this.#link(), new Y.Doc(), []))
    } else if (choice < 45) {
      step("edit")
      for (let count = this.#below(3); count >= 0; count -= 1) this.#edit(editor)
    } else if (choice < 50) {
      step("cursor")
      editor.provider.awareness.setLocalStateField("cursor", this.#random())
    } else if (choice < 57) {
      step("flush")
      await this.#flush(editor)
    } else if (choice < 77 && this.#isCalm && this.#random() < 0.7) {
      await sleep(this.#below(200))
    } else if (choice < 66) {
      editor.link.isOnline = !editor.link.isOnline
      step(editor.link.isOnline ? "online" : "offline")
    } else if (choice < 71) {
      step("remount")
      this.#close(editor)
      this.#editors.push(this.#open(editor.link, editor.doc, editor.edits))
    } else if (choice < 77) {
      step("close")
      this.#close(editor)
    } else if (choice < 79) {
      step("trim")
      await this.#trim()
    } else if (choice < 86 && this.#canDisconnect) {
      step(editor.provider.synced ? "disconnect" : "reconnect")
      const wasSynced = editor.provider.synced
      editor.provider.disconnect()
      if (!wasSynced) editor.provider.connect()
    } else {
      await sleep(this.#below(150))
    }
  }

  #link(): Link {
    const link = this.network.link(this.#below(1e9))
    Object.assign(link, { loss: 0.1, delayMs: 200, observe: this.#observe })
    // An editor asks for the fold when it opens, and just before it publishes a snapshot.
    link.hold = (request) => {
      const editor = this.#editors.find((editor) => editor.link === link)
      if (editor && request.includes("/state/") && !this.#isEnding && link.random() < 0.5) this.#edit(editor)
      return request.startsWith("POST") && link.random() < 0.3 ? sleep(100) : undefined
    }
    this.#links.push(link)
    return link
  }

  #observe = (request: string, body: Buffer, response: Promise<IncomingMessage>): void => {
    const [, offset] = /^PUT .*\/snapshot\/(.+)/.exec(request) ?? []
    if (offset) this.#checkSnapshot(body, offset)
    if (!request.startsWith("POST")) return
    const messages: { update?: string }[] = JSON.parse(body.toString())
    const append = { updates: messages.flatMap(({ update }) => (update ? [Buffer.from(update, "base64")] : [])) }
    this.#appends.push(append)
    // The response to a repeated append has the status 204 and the tail.
    response.then(
      ({ statusCode, headers }) => statusCode === 200 && Object.assign(append, { next: headers["stream-next-offset"] }),
      () => {},
    )
  }

  #checkSnapshot(snapshot: Uint8Array, offset: string): void {
    this.seen.snapshots += 1
    const received = this.#appends.flatMap(({ updates }) => updates)
    const before = this.#appends.flatMap(({ updates, next }) => (next && next <= offset ? updates : []))
    if (!contains([snapshot], before)) this.#violations.push("a snapshot lacks edits before its offset")
    if (!contains(received, [snapshot])) this.#violations.push("a snapshot has edits that the stream lacks")
  }

  #open(link: Link, doc: Y.Doc, edits: Edit[]): Editor {
    this.#log.push(`open ${link.id}`)
    const known = [...this.#saved]
    const client = this.library.ursula(this.network.url, { fetch: link.fetch })
    const provider = new this.library.YjsProvider(client, this.#name, doc, {
      compactEvery: 2 + this.#below(8),
      keepsHistory: this.#keepsHistory,
      onWarning: ({ message }) => void this.#violations.push(message),
      onStatus: (status, error) => {
        // A provider that was closed knows nothing of the edits that its successor handles.
        const isOpen = this.#editors.some((editor) => editor.provider === provider)
        if (status === "saved" && isOpen) this.#noteSaved(edits)
        if (status === "failed") this.#violations.push(`editor ${link.id} has failed: ${error}`)
      },
    })
    provider.loaded.then(
      () => this.#editors.some((editor) => editor.provider === provider) && this.#check(doc, known, `editor ${link.id}`),
      () => {},
    )
    return { link, doc, edits, provider }
  }

  #edit({ doc, edits }: Editor): void {
    const text = doc.getText("body")
    const at = this.#below(text.length + 1)
    const old = text.toString()[at]
    if (old && this.#random() < 0.25) {
      this.#deleted.add(old)
      text.delete(at, 1)
      edits.push({ character: old, isInsertion: false })
    } else {
      const character = String.fromCharCode(0x4e00 + this.#characters++)
      text.insert(at, character)
      edits.push({ character, isInsertion: true })
    }
  }

  /** Edits again at once if the flush ends soon, as a program does that awaits it. */
  async #flush(editor: Editor): Promise<void> {
    const edits = [...editor.edits]
    const flushed = editor.provider.flush().then(() => this.#noteSaved(edits))
    if (await Promise.race([flushed.then(() => true, () => false), sleep(200)])) this.#edit(editor)
  }

  /** The link stays as it is, so an editor that is offline never stores its last edits. */
  #close(editor: Editor): void {
    this.#editors.splice(this.#editors.indexOf(editor), 1)
    const edits = [...editor.edits]
    const closed = editor.provider.destroy().then(
      () => this.#noteSaved(edits),
      () => (this.seen.rejectedCloses += 1),
    )
    const late = sleep(this.closeMs, "late", { ref: false })
    const isLate = Promise.race([closed, late]).then((result) => result === "late")
    this.#pending.push(isLate.then((is) => is && this.#violations.push(`editor ${editor.link.id} never closes`)))
  }

  /** Trims as far as a snapshot covers. With the fold, the server publishes one first. */
  async #trim(): Promise<void> {
    const url = `${this.server.url}/v1/stream/${this.#name}`
    const { headers } = await fetch(url, { method: "HEAD" })
    const before = headers.get(this.#isFolded ? "stream-next-offset" : "stream-snapshot-offset")
    if (before) await (await fetch(`${url}?before=${before}`, { method: "DELETE" })).text()
  }

  async #finish(): Promise<void> {
    this.#isEnding = true
    for (const { link } of this.#editors) Object.assign(link, { isOnline: true, loss: 0 })
    if (this.#canDisconnect) for (const { provider } of this.#editors) provider.connect()
    await Promise.all(this.#pending)
    await Promise.allSettled(this.#editors.map(({ provider, edits }) => provider.flush().then(() => this.#noteSaved(edits))))
    const link = this.network.link()
    this.#links.push(link)
    const last = this.#open(link, new Y.Doc(), [])
    this.#editors.push(last)
    await last.provider.loaded
    this.#check(last.doc, [...this.#saved], "the last editor")
    const texts = () => new Set(this.#editors.map(({ doc }) => doc.getText("body").toString()))
    if (this.#violations.length === 0) await eventually(() => texts().size === 1, `seed ${this.seed}: the same text in all editors`)
    const { headers } = await fetch(`${this.server.url}/v1/stream/${this.#name}`, { method: "HEAD" })
    this.seen.saved = this.#saved.size
    this.seen.trims = Number(headers.has("stream-earliest-offset"))
  }

  #noteSaved(edits: Edit[]): void {
    for (const edit of edits) this.#saved.add(edit)
  }

  #check(doc: Y.Doc, edits: Edit[], who: string): void {
    const text = doc.getText("body").toString()
    const lost = edits.filter(({ character, isInsertion }) =>
      isInsertion ? !text.includes(character) && !this.#deleted.has(character) : text.includes(character),
    )
    if (lost.length > 0) this.#violations.push(`${who} lacks ${lost.length} of ${edits.length} saved edits`)
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit)
  }
}

/** Whether the second updates add nothing to the first. */
function contains(whole: Uint8Array[], part: Uint8Array[]): boolean {
  const doc = new Y.Doc()
  for (const update of whole) Y.applyUpdate(doc, update)
  const before = Y.snapshot(doc)
  for (const update of part) Y.applyUpdate(doc, update)
  return Y.equalSnapshots(before, Y.snapshot(doc))
}
