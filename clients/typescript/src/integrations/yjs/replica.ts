// Brings what is stored into the document. Invariant: the document contains everything before `next`.

import * as Y from "yjs"

import type { Message } from "../../read/events.js"
import type { StreamEvent } from "../../read/many.js"
import { UrsulaError, isOneOf } from "../../transport/errors.js"
import { START } from "../../transport/position.js"
import type { Follower } from "./feed.js"
import { bytesOf, updateOf } from "./messages.js"
import type { Content, DocumentStream, OnSkipped, Stored } from "./messages.js"
import { persistently } from "./retry.js"
import { hasVersions, readAfter, readAll } from "./source.js"

/** The live messages that wait for a read. Later ones are dropped, and read afterwards. */
const WAITING_MAX = 1000

export interface ReplicaListener {
  /** The origin of the transactions that apply stored updates. */
  readonly origin: unknown
  readonly onSkipped: OnSkipped
  /** The replica has read the whole stream: these are all its updates. `apply` brings them into the document. */
  onWhole(updates: Uint8Array[], apply: () => void): void
  /** These messages follow those that the document had. */
  onMessages(messages: Message<Content>[]): void
  /** The document has an update from elsewhere that waits for its predecessor. Yjs will not report it if that is a stored one. */
  onPending(update: Uint8Array): void
  /** The replica has stopped. */
  onFailure(error: unknown): void
  /** The stream takes no more edits. */
  onClosed(): void
}

export class Replica implements Follower {
  /** The position after the last message in the document. */
  next = START
  /** The offset of the newest snapshot that the document contains. */
  snapshot: string | undefined
  /** The size of the messages since then, or since the compactor has last tried to publish one. */
  bytes = 0
  /** The messages that the compactor has not considered yet. */
  count = 0
  /** Whether the document has all deleted content. */
  hasVersions: boolean
  /** A Yjs client with stored edits. A stream without it is another one with the same name. */
  #witness: number | undefined
  #due: "nothing" | "rest" | "whole" = "nothing"
  #isReading = false
  #reading: Promise<void> = Promise.resolve()
  /** What Yjs could not integrate after the last stored updates. */
  #pending: Uint8Array[] = []
  #waiting: Message<Content>[] = []

  constructor(
    private readonly stream: DocumentStream,
    private readonly doc: Y.Doc,
    private readonly listener: ReplicaListener,
    private readonly signal: AbortSignal,
  ) {
    this.hasVersions = !doc.gc
  }

  get name(): string {
    return this.stream.name
  }

  /** Whether the stream is known to have existed. */
  get isAttached(): boolean {
    return this.next !== START || this.#witness !== undefined
  }

  load(): void {
    this.#due = "whole"
    this.catchUp()
  }

  catchUp(): void {
    if (this.#due === "nothing") this.#due = "rest"
    if (!this.#isReading) this.#reading = this.#readWhileDue()
  }

  /** Resolves after a read that begins now or later, also if that has stopped the replica. */
  confirm(): Promise<void> {
    this.catchUp()
    return this.#reading
  }

  receive(event: StreamEvent<Content>): void {
    if (event.kind === "data") this.#receive([event])
    else if (event.kind === "closed") this.listener.onClosed()
    // A fork inherits messages, and a deletion may be that of an earlier stream with this name.
    else if (event.kind !== "trimmed" || event.offset > this.next) this.catchUp()
  }

  fail(error: unknown): void {
    this.listener.onFailure(error)
  }

  /** Notes that the stream has these updates. */
  noteStored(updates: Uint8Array[]): void {
    for (const update of updates) {
      if (this.#witness !== undefined) return
      ;[this.#witness] = Y.parseUpdateMeta(update).to.keys()
    }
  }

  /** Adds a snapshot to the document, without a change of the position. */
  merge(snapshot: Stored & { kind: "snapshot" }): void {
    this.#apply(this.#updatesOf([snapshot]))
    this.snapshot = snapshot.next
  }

  #receive(messages: Message<Content>[]): void {
    if (this.#isReading) {
      if (this.#waiting.length < WAITING_MAX) this.#waiting.push(...messages)
      else this.catchUp()
      return
    }
    const unknown = messages.filter(({ next }) => next > this.next)
    const hasGap = unknown.some(({ offset }, n) => offset !== (unknown[n - 1]?.next ?? this.next))
    if (hasGap) return this.catchUp()
    try {
      this.#continueWith(unknown)
    } catch (error) {
      this.fail(error)
    }
  }

  async #readWhileDue(): Promise<void> {
    this.#isReading = true
    try {
      while (this.#due !== "nothing") await this.#readDue()
    } catch (error) {
      return this.fail(error)
    }
    this.#isReading = false
    this.#receive(this.#waiting.splice(0))
  }

  async #readDue(): Promise<void> {
    const [isWhole, hadWitness] = [this.#due === "whole", this.#witness !== undefined]
    this.#due = "nothing"
    const events = await persistently(this.signal, () => this.#read(isWhole))
    const isReplaced = isWhole || events[0]?.kind === "snapshot"
    // Otherwise an offset ties the events to the stream that the document knows.
    const isUntied = isReplaced || this.next === START
    if (isUntied && this.#witness !== undefined && !hasEditOf(this.#witness, events)) {
      if (hadWitness) throw deleted()
      // The first edit was stored during the read, which may have missed it.
      if (isWhole) this.load()
      else this.catchUp()
    } else if (isReplaced) {
      this.#beginWith(events)
    } else {
      this.#continueWith(events as Message<Content>[])
    }
  }

  async #read(isWhole: boolean): Promise<Stored[]> {
    const { stream, doc, signal } = this
    try {
      return await (isWhole ? readAll(stream, !doc.gc, signal) : readAfter(stream, this.next, signal))
    } catch (error) {
      if (!isOneOf(error, ["stream_not_found"])) throw error
      if (this.next !== START) throw deleted()
      return []
    }
  }

  #beginWith(events: Stored[]): void {
    const updates = this.#updatesOf(events)
    const [first] = events
    const snapshot = first?.kind === "snapshot" ? first : undefined
    this.hasVersions &&= !snapshot || hasVersions(snapshot)
    this.listener.onWhole(updates, () => {
      this.#apply(updates)
      this.next = events.at(-1)?.next ?? START
      this.snapshot = snapshot?.next
      this.count = events.length - (snapshot ? 1 : 0)
      this.bytes = bytesOf(events)
    })
  }

  #continueWith(messages: Message<Content>[]): void {
    const last = messages.at(-1)
    if (!last || this.signal.aborted) return
    this.#apply(this.#updatesOf(messages))
    this.next = last.next
    this.count += messages.length
    this.bytes += bytesOf(messages)
    this.listener.onMessages(messages)
  }

  #updatesOf(events: Stored[]): Uint8Array[] {
    return events.flatMap((event) => updateOf(event, this.listener.onSkipped) ?? [])
  }

  #apply(updates: Uint8Array[]): void {
    if (updates.length === 0) return
    const { doc, listener } = this
    for (const pending of pendingIn(doc)) {
      if (!this.#pending.includes(pending)) listener.onPending(Y.convertUpdateFormatV2ToV1(pending))
    }
    let isApplied = false
    const applyAll = () => {
      for (const update of updates) Y.applyUpdate(doc, update, listener.origin)
      this.#pending = pendingIn(doc)
      isApplied = true
    }
    try {
      // One transaction, so that observers run once. Undo managers and bindings ask whether it is local.
      Y.transact(doc, applyAll, listener.origin, false)
    } catch (error) {
      if (!isApplied) throw error
      // A fault of the page must not keep edits from being stored.
      console.error("ursula: an observer of the document has failed:", error)
    }
    this.noteStored(updates)
  }
}

/** Yjs replaces these updates whenever it adds to them. */
function pendingIn({ store }: Y.Doc): Uint8Array[] {
  return [store.pendingStructs?.update, store.pendingDs].filter((update) => update != null)
}

function hasEditOf(client: number, events: Stored[]): boolean {
  return events.some((event) => {
    const update = updateOf(event, () => {})
    return update !== undefined && Y.parseUpdateMeta(update).to.has(client)
  })
}

function deleted(): UrsulaError {
  return new UrsulaError("stream_not_found", "the document was deleted, or has expired", { status: 404 })
}
