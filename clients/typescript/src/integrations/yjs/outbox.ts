// Sends the edits and the presence of one editor. An edit leaves the outbox only when the server has stored it.
//
// Each edit is a message. Merging edits would save bytes, but lose the history of keystrokes.

import { toBase64 } from "../../transport/content.js"
import { UrsulaError } from "../../transport/errors.js"
import type { Writer } from "../../write/writer.js"
import type { Content, DocumentStream } from "./messages.js"
import { persistently } from "./retry.js"

/** The edits that are sent together, unless one is larger. */
const ROUND_BYTES = 256 << 10
/** Beyond this size, the outbox takes no more edits. */
const BYTES_MAX = 16 << 20
/** The memory of an edit beside its bytes. */
const OVERHEAD_BYTES = 100

export interface OutboxListener {
  /** The presence of this editor, in base64. */
  presence(): string
  /** Whether the document has content of the stream. Then a missing stream was deleted. */
  isAttached(): boolean
  /** Resolves when a new read has shown that the stream is still that of the document, or the outbox was stopped. */
  confirm(): Promise<void>
  /** A round of messages is stored. */
  onStored(edits: Uint8Array[]): void
  /** Edits cannot be stored. The outbox has stopped. */
  onFailure(error: unknown): void
}

export class Outbox {
  /** The edits that are not known to be stored, including those in flight. */
  readonly edits: Uint8Array[] = []
  #bytes = 0
  #hasPresence = false
  /** Whether the server has refused the presence: the token only reads. */
  #isViewer = false
  #writer: Writer<Content> | undefined
  #sending: Promise<void> | undefined

  constructor(
    private readonly stream: DocumentStream,
    private readonly listener: OutboxListener,
    private readonly signal: AbortSignal,
  ) {}

  get isFull(): boolean {
    return this.#bytes > BYTES_MAX
  }

  /** Each edit is a message of its own, so that the history has every keystroke. */
  add(edit: Uint8Array): void {
    this.edits.push(edit)
    this.#bytes += edit.length + OVERHEAD_BYTES
    this.#sending ??= this.#sendAll()
  }

  /** Sends the presence as it is at that time. */
  announce(): void {
    if (this.#isViewer) return
    this.#hasPresence = true
    this.#sending ??= this.#sendAll()
  }

  /** Resolves when everything is sent, or the outbox has stopped. */
  async settled(): Promise<void> {
    await this.#sending
  }

  /** A page that closes cannot wait for the request in flight, so another writer sends what may be missing. */
  sendLast(presence: string): void {
    if (this.signal.aborted || (this.#isViewer && this.edits.length === 0)) return
    const writer = this.stream.writer(undefined, { creates: !this.listener.isAttached(), signal: this.signal })
    for (const edit of this.#round()) writer.append({ update: toBase64(edit) })
    // If the page comes back, the outbox still has the edits.
    writer.append({ presence }).then(undefined, () => {})
    writer.flush().catch(() => {})
  }

  async #sendAll(): Promise<void> {
    // The edits of one task are sent together.
    await Promise.resolve()
    try {
      while (this.edits.length > 0 || this.#hasPresence) await persistently(this.signal, () => this.#sendRound())
      // In the same step as the last check, so that no edit comes between them.
      this.#sending = undefined
    } catch (error) {
      this.listener.onFailure(error)
    }
  }

  async #sendRound(): Promise<void> {
    const { stream, listener, signal } = this
    signal.throwIfAborted()
    // The first append of a writer goes to whichever stream has the name, and all later ones to that stream only. So it
    // has no edits until a read has confirmed the stream.
    const [isFirst, isAttached] = [!this.#writer, listener.isAttached()]
    const edits = isFirst && isAttached ? [] : this.#round()
    const writer = (this.#writer ??= stream.writer(undefined, { creates: !isAttached, patienceMs: Infinity, signal }))
    for (const edit of edits) writer.append({ update: toBase64(edit) })
    if (this.#hasPresence || edits.length === 0) writer.append({ presence: listener.presence() })
    this.#hasPresence = false
    try {
      await writer.flush()
    } catch (error) {
      // Updates may be stored twice, so a new writer can repeat the round.
      this.#writer = undefined
      this.#isViewer = this.edits.length === 0 && isForbidden(error)
      if (!this.#isViewer) throw error
      this.#hasPresence = false
      return
    }
    this.#isViewer = false
    if (isFirst && listener.isAttached()) await listener.confirm()
    signal.throwIfAborted()
    for (const edit of this.edits.splice(0, edits.length)) this.#bytes -= edit.length + OVERHEAD_BYTES
    listener.onStored(edits)
  }

  #round(): Uint8Array[] {
    let bytes = 0
    const end = this.edits.findIndex((edit, n) => (bytes += edit.length + OVERHEAD_BYTES) > ROUND_BYTES && n > 0)
    return this.edits.slice(0, end < 0 ? undefined : end)
  }
}

/** Whether this client may not write: its token only reads, it reads a public bucket without one, or the bucket is full. */
function isForbidden(error: unknown): boolean {
  return error instanceof UrsulaError && error.retry === "no" && [401, 403, 429].includes(error.status)
}
