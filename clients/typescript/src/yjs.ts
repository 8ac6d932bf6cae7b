// Synchronizes a Yjs document and the presence of its editors through one stream.
//
// A message has a Yjs update or the presence of an editor, both in base64. Updates may arrive twice and in any order, so an
// edit only has to be sent until it is stored. Snapshots replace old updates: those of the server if the stream has the
// fold `yjs`, otherwise those of editors.

import { Awareness, applyAwarenessUpdate, encodeAwarenessUpdate, removeAwarenessStates } from "y-protocols/awareness"
import * as Y from "yjs"

import type { Ursula } from "./client.js"
import { UrsulaError } from "./errors.js"
import { fromBase64, toBase64 } from "./events.js"
import type { Event, Snapshot } from "./events.js"
import { pause } from "./http.js"
import type { Stream } from "./stream.js"
import type { Writer } from "./writer.js"

export interface YjsOptions {
  /** The presence of editors. By default a new one, which ends with the provider. */
  awareness?: Awareness
  /** How many messages lie between two snapshots: 500 by default. */
  compactEvery?: number
  /** Keeps the messages before a snapshot, so that earlier versions of the document can be read. */
  keepsHistory?: boolean
  /** Called when the status changes; with the reason if the provider has stopped. */
  onStatus?: (status: YjsStatus, error?: unknown) => void
  /** Called for a message that has no valid update or presence, with the position after it. By default a warning on the console. */
  onSkipped?: (next: string, error: unknown) => void
}

/**
 * - `loading`: the document is not complete yet. It can be edited.
 * - `saved`: everything is stored.
 * - `unsaved`: there are edits that are not stored yet.
 * - `failed`: the provider has stopped.
 */
export type YjsStatus = "loading" | "saved" | "unsaved" | "failed"

type Content = { update?: string; presence?: string }
type Stored = Event<Content, Uint8Array>

const COMPACT_EVERY = 500
/** Each client waits for a random part of this time before it compacts, so that usually only the first one does. */
const COMPACT_WITHIN_MS = 5000
const SNAPSHOT_TYPE = "application/x-yjs-update"
/** Marks the content type of snapshots that a fold of the server has published. Checkpoints of clients have a name in quotes. */
const SERVER_MARK = /;\s*fold=[0-9a-f]{32}\s*(;|$)/
/** How long `destroy` waits until the last edits are stored. */
const LEAVE_MS = 5000

/** Keeps a document in a stream, and up to date with everyone who uses this stream. */
export class YjsProvider {
  readonly awareness: Awareness
  /** Resolves when the document has everything that was stored. */
  readonly loaded: Promise<void>
  status: YjsStatus = "loading"
  readonly #stream: Stream<Content, Uint8Array>
  readonly #writer: Writer<Content>
  readonly #stop = new AbortController()
  /** Edits that the writer does not have yet. */
  #edits: Uint8Array[] = []
  /** Whether others do not know the presence of this editor. */
  #hasNews = false
  #writing: Promise<void> | undefined
  #error: unknown
  /** The position after the last message in the document. */
  #next = "start"
  /** Messages since the last snapshot, and its offset. */
  #count = 0
  #snapshot: string | undefined
  #isCompacting = false
  /** Whether the server publishes the snapshots. */
  #isFolded = false

  /** Uses the stream `name`, which the first edit creates. */
  constructor(
    client: Ursula,
    name: string,
    readonly doc: Y.Doc,
    private readonly options: YjsOptions = {},
  ) {
    const { signal } = this.#stop
    this.#stream = client.stream(name, { trimsAtSnapshot: !options.keepsHistory })
    // An editor can be offline for any time.
    this.#writer = this.#stream.writer(undefined, { patienceMs: Infinity, signal })
    this.awareness = options.awareness ?? new Awareness(doc)
    this.awareness.on("update", this.#onPresence)
    globalThis.addEventListener?.("pagehide", this.#hide)
    this.loaded = this.#load()
    this.loaded.then(() => this.#follow()).catch((error) => this.#fail(error))
  }

  /** Resolves when all edits are stored. */
  async flush(): Promise<void> {
    await this.loaded
    await this.#writing
    if (this.status === "failed") throw this.#error
  }

  /** Stores the last edits and stops. */
  async destroy(): Promise<void> {
    this.#leave()
    this.doc.off("update", this.#onUpdate)
    this.awareness.off("update", this.#onPresence)
    globalThis.removeEventListener?.("pagehide", this.#hide)
    if (!this.options.awareness) this.awareness.destroy()
    const { signal } = this.#stop
    const limit = setTimeout(() => this.#stop.abort(), LEAVE_MS)
    signal.addEventListener("abort", () => clearTimeout(limit))
    if (this.status !== "loading") await this.#writing
    this.#stop.abort()
  }

  /** Everything that is stored. The page may be offline for any time. */
  async #stored(): Promise<Stored[]> {
    const { signal } = this.#stop
    for (;;) {
      try {
        const state = await this.#foldedState()
        signal.throwIfAborted()
        if (state) return [state]
        const snapshot = await this.#documentSnapshot()
        const events = await this.#stream.read({ from: snapshot ?? "start", signal })
        return snapshot ? [snapshot, ...events] : events
      } catch (error) {
        if (!(error instanceof UrsulaError)) throw error
        if (error.code === "stream_not_found") return []
        if (error.retry === "no") throw error
      }
    }
  }

  /** The newest snapshot, unless it is the checkpoint of another program. */
  async #documentSnapshot(): Promise<Snapshot<Uint8Array> | undefined> {
    const snapshot = await this.#stream.snapshot()
    if (!snapshot || snapshot.data instanceof Uint8Array) return snapshot
    if ((await this.#stream.info()).earliest !== undefined) throw incomplete()
    return undefined
  }

  /** The document up to the tail as the server has folded it, if it does. */
  async #foldedState(): Promise<Snapshot<Uint8Array> | undefined> {
    const state = await this.#stream.folded().catch((error) => {
      if (!(error instanceof UrsulaError) || error.code !== "fold_failed") throw error
      return undefined
    })
    this.#isFolded = false
    if (state?.version !== "yjs") return undefined
    // A fold neither continues from the snapshot of an editor nor replaces it, so its state may lack trimmed updates.
    const type = await this.#stream.snapshotType()
    if (type !== undefined && !SERVER_MARK.test(type)) return undefined
    if (state.start !== undefined) throw incomplete()
    this.#isFolded = !state.problem
    return this.#isFolded ? state : undefined
  }

  /** Applies what is stored, and sends what the document has beyond that, such as edits while the page was offline. */
  async #load(): Promise<void> {
    const stored = await this.#stored()
    const wasEmpty = Y.encodeStateVector(this.doc).length === 1
    this.#apply(stored)
    // With an earlier listener, Yjs would encode the whole document for it. Edits until now are a part of what is missing.
    if (!this.#stop.signal.aborted) this.doc.on("update", this.#onUpdate)
    this.status = "saved"
    const missing = wasEmpty ? undefined : missingIn(stored, this.doc)
    if (missing) this.#onUpdate(missing, undefined)
    // Editors answer to presence that is new to them. A state is only new with a greater number than the first one.
    this.awareness.setLocalState(this.awareness.getLocalState())
    this.options.onStatus?.(this.status)
  }

  async #follow(): Promise<void> {
    for await (const event of this.#stream.follow({ from: this.#next, signal: this.#stop.signal })) {
      this.#apply([event])
      try {
        const presence = event.kind === "data" && event.data?.presence
        if (presence) applyAwarenessUpdate(this.awareness, fromBase64(presence), this)
      } catch (error) {
        this.#onSkipped(event.next, error)
      }
      if (this.#count >= (this.options.compactEvery ?? COMPACT_EVERY)) void this.#compact()
    }
    throw new UrsulaError("stream_closed", "the stream of the document is closed")
  }

  #apply(events: Stored[]): void {
    this.doc.transact(() => {
      for (const update of updatesOf(events, this.#onSkipped)) Y.applyUpdate(this.doc, update, this)
    }, this)
    for (const { kind, next } of events) {
      this.#count += 1
      this.#next = next
      if (kind === "snapshot") {
        this.#count = 0
        this.#snapshot = next
      }
    }
  }

  #onSkipped = (next: string, error: unknown): void => {
    if (this.options.onSkipped) this.options.onSkipped(next, error)
    else console.warn(`ursula: skipped an invalid message of ${this.#stream.name} before ${next}:`, error)
  }

  #onUpdate = (update: Uint8Array, origin: unknown): void => {
    if (origin === this || this.status === "failed") return
    this.#edits.push(update)
    this.#write()
  }

  #onPresence = (
    { added, updated, removed }: Record<"added" | "updated" | "removed", number[]>,
    origin: unknown,
  ): void => {
    const isOwn = origin !== this && [...added, ...updated, ...removed].includes(this.awareness.clientID)
    // A client that has just joined does not know the presence of the others.
    this.#hasNews ||= isOwn || (origin === this && added.length > 0)
    this.#write()
  }

  #leave(): void {
    removeAwarenessStates(this.awareness, [this.awareness.clientID], "left")
  }

  /** A page that closes cannot wait for a request in flight, so another writer sends what is left. */
  #hide = (): void => {
    const state = this.awareness.getLocalState()
    this.#leave()
    if (this.status === "loading" || this.status === "failed") return
    const writer = this.#stream.writer()
    if (this.#edits.length > 0) writer.append({ update: toBase64(Y.mergeUpdates(this.#edits)) })
    writer.append({ presence: this.#presence() })
    globalThis.addEventListener("pageshow", () => this.awareness.setLocalState(state), { once: true })
  }

  #presence(): string {
    return toBase64(encodeAwarenessUpdate(this.awareness, [this.awareness.clientID]))
  }

  /** Sends edits and presence. What changes meanwhile is sent together afterwards. */
  #write(): void {
    if (this.#writing || this.status === "loading" || this.status === "failed") return
    this.#writing = this.#writeAll()
      .catch((error) => this.#fail(error))
      .then(() => (this.#writing = undefined))
  }

  async #writeAll(): Promise<void> {
    while (this.#edits.length > 0 || this.#hasNews) {
      const stored: PromiseLike<string>[] = []
      if (this.#edits.length > 0) {
        this.#setStatus("unsaved")
        stored.push(this.#writer.append({ update: toBase64(Y.mergeUpdates(this.#edits.splice(0))) }))
      }
      if (this.#hasNews) {
        this.#hasNews = false
        stored.push(this.#writer.append({ presence: this.#presence() }))
      }
      await Promise.all(stored)
      if (this.#edits.length === 0) this.#setStatus("saved")
    }
  }

  /** Publishes the document as a snapshot, unless the server or another client does. */
  async #compact(): Promise<void> {
    if (this.#isCompacting || this.#isFolded) return
    this.#isCompacting = true
    try {
      await pause(Math.random() * COMPACT_WITHIN_MS, this.#stop.signal)
      const { snapshot } = await this.#stream.info()
      // The stream or its fold may be newer than this provider.
      if (this.#snapshot === undefined) await this.#foldedState()
      if (this.#isFolded) return
      if (snapshot === this.#snapshot) {
        this.#snapshot = this.#next
        await this.#stream.publish(this.#next, Y.encodeStateAsUpdate(this.doc), SNAPSHOT_TYPE)
      } else {
        this.#snapshot = snapshot
      }
      this.#count = 0
    } catch (error) {
      // Not every editor may publish. Positions within an append are refused, so a later message tries again.
      if (error instanceof UrsulaError && error.status === 403) this.#count = -Infinity
    } finally {
      this.#isCompacting = false
    }
  }

  #fail(error: unknown): void {
    if (this.#stop.signal.aborted) return
    this.#error = error
    this.#setStatus("failed", error)
  }

  #setStatus(status: YjsStatus, error?: unknown): void {
    if (status === this.status) return
    this.status = status
    this.options.onStatus?.(status, error)
  }
}

function incomplete(): UrsulaError {
  const message = "the beginning of the document was trimmed, and no snapshot contains it"
  return new UrsulaError("offset_gone", message, { status: 410 })
}

/** The valid updates. Yjs would apply a part of an invalid one before it fails, so each is decoded first. */
function updatesOf(events: Stored[], onSkipped?: YjsOptions["onSkipped"]): Uint8Array[] {
  return events.flatMap((event) => {
    if (event.kind === "snapshot") {
      // The server marks a snapshot whose state lacks the beginning of the stream.
      if (event.type.includes("; fold-start=")) throw incomplete()
      return [event.data]
    }
    if (!event.data?.update) return []
    try {
      const update = fromBase64(event.data.update)
      Y.decodeUpdate(update)
      return [update]
    } catch (error) {
      onSkipped?.(event.next, error)
      return []
    }
  })
}

/** What a document has beyond the stored updates, or nothing. */
function missingIn(stored: Stored[], doc: Y.Doc): Uint8Array | undefined {
  const copy = new Y.Doc()
  for (const update of updatesOf(stored)) Y.applyUpdate(copy, update)
  if (Y.equalSnapshots(Y.snapshot(copy), Y.snapshot(doc))) return undefined
  return Y.encodeStateAsUpdate(doc, Y.encodeStateVector(copy))
}
