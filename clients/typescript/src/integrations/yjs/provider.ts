// Keeps a Yjs document in a stream, and says truthfully whether it is stored.
//
// Invariant: the status is `saved`, and `flush` resolves, only if the server has every local edit. While the provider tracks
// edits, each one is either stored or in the outbox. Tracking begins with a comparison of the document and the whole stream.
// The status is computed from this state, never set.

import type { Awareness } from "y-protocols/awareness"
import type * as Y from "yjs"

import type { Ursula } from "../../client.js"
import { brand } from "../../transport/copies.js"
import { UrsulaError } from "../../transport/errors.js"
import { hold, release } from "../../write/unstored.js"
import type { Holder } from "../../write/unstored.js"
import { Compactor } from "./compactor.js"
import { Emitter } from "./emitter.js"
import type { Listener, YjsConnection, YjsEvents } from "./emitter.js"
import { follow } from "./feed.js"
import { isEmpty, missingIn, warnOfSkipped } from "./messages.js"
import type { DocumentStream } from "./messages.js"
import { adopt } from "./orphans.js"
import { Outbox } from "./outbox.js"
import { Presence } from "./presence.js"
import { Replica } from "./replica.js"
import { persistently } from "./retry.js"

export interface YjsOptions {
  /** The presence of editors. By default a new one, which ends with the provider. */
  awareness?: Awareness
  /** A fixed number of messages between two snapshots. By default at least 500, and as many bytes as the document. */
  compactEvery?: number
  /** With false, the provider waits for a call of `connect`. */
  connect?: boolean
  /** Whether a new document keeps the messages before its snapshot, and so its history: true by default. */
  keepsHistory?: boolean
  /** Called when the status changes; with the reason if it is `failed`. */
  onStatus?: (status: YjsStatus, error?: unknown) => void
  /** Called for a message that has no valid update or presence, with the position after it. By default a warning on the console. */
  onSkipped?: (next: string, error: unknown) => void
  /** Called if `keepsHistory` has no effect, and at the first edit after `destroy`. By default a warning on the console. */
  onWarning?: (warning: UrsulaError) => void
}

/**
 * - `loading`: the document is not complete yet. It can be edited.
 * - `saved`: the server has every edit.
 * - `unsaved`: there are edits that are not stored yet.
 * - `failed`: edits cannot be stored any more.
 * - `stopped`: `destroy` was called.
 */
export type YjsStatus = "loading" | "saved" | "unsaved" | "failed" | "stopped"

/** How long `destroy` waits until the last edits are stored. */
const LEAVE_MS = 5000

/** Keeps a document in a stream, and up to date with everyone who uses this stream. */
export class YjsProvider {
  static {
    brand(this, "YjsProvider")
  }

  readonly awareness: Awareness
  /** Resolves when the document has everything that was stored. */
  readonly loaded: Promise<void>
  readonly #client: Ursula
  readonly #stream: DocumentStream
  readonly #presence: Presence
  readonly #outbox: Outbox
  readonly #replica: Replica
  readonly #disown: () => void
  /** Stands for the edits until they are stored, or the program has got the failure. */
  readonly #unsaved: Holder
  readonly #reading = new AbortController()
  readonly #writing = new AbortController()
  readonly #emitter = new Emitter()
  #connection: YjsConnection = "disconnected"
  /** Ends the live events. */
  #following: AbortController | undefined
  /** Whether a read of the whole stream is in flight. */
  #isLoading = false
  #isLoaded = false
  #isTracking = false
  #isRetentionChecked = false
  #hasLateEdits = false
  #failure: { error: unknown } | undefined
  #isStopped = false
  #destroyed: Promise<void> | undefined
  #reported: YjsStatus = "loading"
  /** Calls that wait for a change of the state. */
  #waiting: (() => void)[] = []

  /** Uses the stream `name`, and creates it if it does not exist. Providers with the same `client` share a connection. */
  constructor(
    client: Ursula,
    name: string,
    readonly doc: Y.Doc,
    private readonly options: YjsOptions = {},
  ) {
    const { compactEvery, onSkipped = warnOfSkipped(name) } = options
    const [reading, writing] = [this.#reading.signal, this.#writing.signal]
    this.#client = client
    this.#stream = client.stream(name, { trimsAtSnapshot: options.keepsHistory === false })
    this.#unsaved = { url: this.#stream.url, unreported: () => ({ count: this.#outbox.edits.length || 1, failure: this.#failure }) }
    this.#presence = new Presence(doc, options.awareness, this, () => this.#isLoaded && this.#outbox.announce())
    this.awareness = this.#presence.awareness
    this.#outbox = new Outbox(
      this.#stream,
      {
        presence: () => this.#presence.encode(),
        isAttached: () => this.#replica.isAttached,
        // Reading goes on after the provider has stopped writing.
        confirm: () => Promise.race([this.#replica.confirm(), this.#until(() => false)]),
        onStored: (edits) => {
          this.#replica.noteStored(edits)
          this.#onChange()
        },
        onFailure: this.#failWriting,
      },
      writing,
    )
    this.#replica = new Replica(
      this.#stream,
      doc,
      {
        origin: this,
        onSkipped,
        onWhole: (updates, apply) => {
          this.#compare(updates, apply)
          this.#isLoading = false
          this.#isLoaded = true
          this.#join()
          this.#onChange()
        },
        onMessages: (messages) => {
          this.#presence.apply(messages, onSkipped)
          this.#checkRetention()
          void compactor.check()
        },
        onPending: (update) => {
          this.#outbox.add(update)
          if (this.#isTracking) this.#onChange()
        },
        onClosed: () => this.#failWriting(new UrsulaError("stream_closed", "the stream of the document is closed")),
        onFailure: (error) => {
          this.#failWriting(error)
          this.#reading.abort(error)
          this.#unfollow()
        },
      },
      reading,
    )
    this.#disown = adopt(doc, this.#onLateUpdate)
    const compactor = new Compactor(this.#stream, this, this.#replica, compactEvery, writing)
    this.loaded = this.#until(() => this.#isLoaded)
    // The status reports a failure, so a program need not await this.
    this.loaded.catch(() => {})
    if (options.connect !== false) this.#connect()
  }

  get status(): YjsStatus {
    if (this.#isStopped) return "stopped"
    if (this.#failure) return "failed"
    if (!this.#isLoaded) return "loading"
    return this.#isSaved() ? "saved" : "unsaved"
  }

  /** Whether the document has caught up since `connect`, and follows the stream. */
  get synced(): boolean {
    return this.#connection === "connected"
  }

  on<E extends keyof YjsEvents>(event: E, listener: Listener<E>): void {
    this.#emitter.on(event, listener)
  }

  off<E extends keyof YjsEvents>(event: E, listener: Listener<E>): void {
    this.#emitter.off(event, listener)
  }

  /** Catches up with the stream, sends the edits that wait, and follows the stream. Has no effect after `destroy`. */
  connect(): void {
    this.#connect()
  }

  /** Stops following the stream. Earlier edits are still stored; later ones wait for `connect` or `destroy`. */
  disconnect(): void {
    if (this.#isStopped || this.#connection === "disconnected") return
    this.#presence.suspend()
    if (this.#isLoaded) this.#outbox.announce()
    void this.#releasePage()
    this.#unfollow()
  }

  /** Resolves when the server has every edit. Rejects if the provider has failed, or was destroyed before the call. */
  async flush(): Promise<void> {
    if (this.#isStopped) throw stopped()
    // An observer may call this before Yjs has reported its edit.
    try {
      await this.loaded
      await this.#until(() => !this.#failure && this.#isSaved())
    } catch (error) {
      release(this.#unsaved)
      throw error
    }
  }

  /** Stores the last edits and stops. Rejects if they are not known to be stored after five seconds. */
  destroy(): Promise<void> {
    if (this.#isStopped) return this.#destroyed ?? Promise.resolve()
    this.#isStopped = true
    this.#destroyed = this.#finish()
    // A report at the end could hide that of the next provider of the page.
    this.#onChange()
    this.#unfollow()
    return this.#destroyed
  }

  async #finish(): Promise<void> {
    this.#presence.leave()
    if (this.#isLoaded) this.#outbox.announce()
    // This may be a call of an observer, whose edit Yjs has yet to report.
    await Promise.resolve()
    this.doc.off("update", this.#onUpdate)
    this.#disown()
    if (!this.#isTracking && !isEmpty(this.doc)) this.#load()
    const late = new UrsulaError("unsaved", `the server has not confirmed them within ${LEAVE_MS / 1000} s`)
    const limit = setTimeout(() => this.#failWriting(late), LEAVE_MS)
    try {
      await this.#until(() => this.#isSaved() || isEmpty(this.doc))
      await this.#outbox.settled()
    } catch (cause) {
      const message = `edits of ${this.#stream.name} are not stored: ${cause instanceof Error ? cause.message : cause}`
      throw new UrsulaError("unsaved", message, { cause, mayBeApplied: true })
    } finally {
      clearTimeout(limit)
      globalThis.removeEventListener?.("pagehide", this.#onPageHide)
      this.#failWriting(stopped())
      this.#reading.abort(stopped())
    }
  }

  #isSaved(): boolean {
    return this.#isTracking && this.#outbox.edits.length === 0
  }

  /** Applies the whole stream, and sends what the document has beyond it, such as edits while the page was offline. */
  #compare(stored: Uint8Array[], apply: () => void): void {
    const { doc } = this
    let hasEdits = !isEmpty(doc)
    const onTransaction = ({ origin }: Y.Transaction) => void (hasEdits ||= origin !== this)
    // With a listener for updates, Yjs would encode the whole document for it. Observers may edit meanwhile.
    this.#isTracking = false
    doc.off("update", this.#onUpdate)
    doc.on("beforeTransaction", onTransaction)
    try {
      apply()
    } finally {
      doc.off("beforeTransaction", onTransaction)
    }
    if (!this.#isStopped) doc.on("update", this.#onUpdate)
    const missing = hasEdits ? missingIn([...stored, ...this.#outbox.edits], doc) : undefined
    if (missing) this.#outbox.add(missing)
    this.#isTracking = true
  }

  #connect(): void {
    if (this.#isStopped || this.#reading.signal.aborted || this.#connection !== "disconnected") return
    globalThis.addEventListener?.("pagehide", this.#onPageHide)
    globalThis.addEventListener?.("pageshow", this.#presence.renew)
    this.#presence.resume()
    if (this.#isTracking || this.#failure) void this.#replica.confirm().then(() => this.#join())
    else this.#load()
    this.#setConnection("connecting")
  }

  /** Reads the whole stream for a comparison, unless edits cannot be stored anyway. */
  #load(): void {
    if (this.#isLoading || this.#failure) return
    this.#isLoading = true
    this.#replica.load()
  }

  /** Follows the stream, with which the document has caught up. */
  #join(): void {
    if (this.#connection !== "connecting") return
    this.#following = new AbortController()
    follow(this.#client, this.#replica, this.#following.signal)
    this.#presence.renew()
    if (this.#replica.count > 0 || this.#replica.snapshot) this.#checkRetention()
    this.#setConnection("connected")
  }

  #unfollow(): void {
    globalThis.removeEventListener?.("pageshow", this.#presence.renew)
    this.#following?.abort()
    this.#setConnection("disconnected")
  }

  /** Lexical never calls `destroy`, so the page must not hold on to a provider that has nothing left to send. */
  async #releasePage(): Promise<void> {
    await this.#outbox.settled()
    if (this.#connection === "disconnected") globalThis.removeEventListener?.("pagehide", this.#onPageHide)
  }

  #setConnection(status: YjsConnection): void {
    if (status === this.#connection) return
    const wasSynced = this.synced
    this.#connection = status
    this.#emitter.emit("status", { status })
    if (this.synced === wasSynced) return
    this.#emitter.emit("sync", this.synced)
    this.#emitter.emit("synced", this.synced)
  }

  #onUpdate = (update: Uint8Array, origin: unknown): void => {
    if (origin === this || !this.#isTracking) return
    const isHeld = this.#connection === "disconnected" && !this.#isStopped
    if (isHeld || this.#outbox.isFull || this.#failure) {
      // The document still has the edits, and a comparison finds them.
      this.#isTracking = false
      if (!isHeld) this.#load()
    } else {
      this.#outbox.add(update)
    }
    this.#onChange()
  }

  /** Repeats the status, which the page may have replaced by that of a provider of another document. */
  #onLateUpdate = (origin: unknown): void => {
    if (origin instanceof YjsProvider) return
    if (!this.#hasLateEdits) this.#warn(stopped())
    this.#hasLateEdits = true
    this.#report()
  }

  #warn(warning: UrsulaError): void {
    if (this.options.onWarning) this.options.onWarning(warning)
    else console.warn(`ursula: ${warning.message}`)
  }

  #onPageHide = (): void => {
    if (this.#isLoaded) this.#outbox.sendLast(this.#presence.encodeAbsence())
  }

  /** Reports once if the stream, which exists by now, has another retention than the options ask for. */
  #checkRetention(): void {
    const { keepsHistory } = this.options
    if (keepsHistory === undefined || this.#isRetentionChecked) return
    this.#isRetentionChecked = true
    const { signal } = this.#reading
    persistently(signal, () => this.#stream.info({ signal })).then(
      ({ trimsAtSnapshot, maxAgeSeconds, maxBytes }) => {
        const trims = Boolean(trimsAtSnapshot) || maxAgeSeconds !== undefined || maxBytes !== undefined
        if (trims !== keepsHistory) return
        const fact = `${this.#stream.name} was created to ${trims ? "trim" : "keep"} its history`
        this.#warn(new UrsulaError("option_ignored", `keepsHistory: ${keepsHistory} has no effect, because ${fact}`))
      },
      // The replica reports a stream that cannot be read.
      () => {},
    )
  }

  /** Edits of others still arrive after this. */
  #failWriting = (error: unknown): void => {
    this.#failure ??= { error }
    this.#writing.abort(error)
    this.#onChange()
  }

  /** Resolves when the condition holds. Rejects if the provider fails before. */
  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      if (this.#failure) throw this.#failure.error
      await new Promise<void>((resolve) => this.#waiting.push(resolve))
    }
  }

  #onChange(): void {
    for (const wake of this.#waiting.splice(0)) wake()
    if (this.status !== this.#reported) this.#report()
  }

  #report(): void {
    const { status } = this
    this.#reported = status
    if (status === "unsaved") hold(this.#unsaved)
    else if (status !== "failed" || this.options.onStatus) release(this.#unsaved)

    try {
      this.options.onStatus?.(status, status === "failed" ? this.#failure?.error : undefined)
    } catch (error) {
      // A fault of the page must not keep edits from being stored.
      console.error("ursula: onStatus has failed:", error)
    }
  }
}

function stopped(): UrsulaError {
  return new UrsulaError("stopped", "the provider was destroyed, and stores no more edits: create another one")
}
