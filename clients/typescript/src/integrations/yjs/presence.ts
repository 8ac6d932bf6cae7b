// Cursors and names: turns the awareness of Yjs into messages, and back. Sends nothing itself.

import { Awareness, applyAwarenessUpdate, encodeAwarenessUpdate, outdatedTimeout } from "y-protocols/awareness"
import type * as Y from "yjs"

import type { Message } from "../../read/events.js"
import { fromBase64, toBase64 } from "../../transport/content.js"
import { shared } from "../../transport/copies.js"
import type { Content, OnSkipped } from "./messages.js"

/** The last clock of the editor of a document. Others ignore lower ones, so the next provider of the document continues here. */
const clocks = shared("yjs clocks", () => new WeakMap<Y.Doc, number>())

type Changed = Record<"added" | "updated" | "removed", number[]>

export class Presence {
  readonly awareness: Awareness
  readonly #isOwn: boolean
  #farewell: string | undefined

  constructor(
    doc: Y.Doc,
    given: Awareness | undefined,
    private readonly origin: unknown,
    /** Called when others need the presence of this editor. */
    private readonly announce: () => void,
  ) {
    this.awareness = given ?? new Awareness(doc)
    this.#isOwn = !given
    const meta = this.awareness.meta.get(this.awareness.clientID)
    if (meta) meta.clock = Math.max(meta.clock, clocks.get(doc) ?? 0)
    this.awareness.on("update", this.#onUpdate)
  }

  /** Announces this editor. A state is only new to others if its clock is. */
  renew = (): void => {
    if (this.#farewell === undefined) this.awareness.setLocalState(this.awareness.getLocalState())
  }

  /** The presence of this editor, in base64. */
  encode(): string {
    return this.#farewell ?? toBase64(encodeAwarenessUpdate(this.awareness, [this.awareness.clientID]))
  }

  /** A presence that says that this editor has left. Its local state stays, for a page or a provider that comes back. */
  encodeAbsence(): string {
    return toBase64(encodeAwarenessUpdate(this.awareness, [this.awareness.clientID], new Map()))
  }

  apply(messages: Message<Content>[], onSkipped: OnSkipped): void {
    if (this.#farewell !== undefined) return
    const known = new Set(this.awareness.getStates().keys())
    // By the clock of the server: a page that was offline also reads the presence of editors who have long left.
    const oldest = (messages.at(-1)?.time?.getTime() ?? 0) - outdatedTimeout
    for (const { data, next, time } of messages) {
      if (!data?.presence || (time && time.getTime() < oldest)) continue
      try {
        applyAwarenessUpdate(this.awareness, fromBase64(data.presence), this.origin)
      } catch (error) {
        onSkipped(next, error)
      }
    }
    // A new editor lacks the presence of the others.
    if ([...this.awareness.getStates().keys()].some((client) => !known.has(client))) this.announce()
  }

  /** Shows this editor as absent until `resume`. */
  suspend(): void {
    this.#farewell = this.encodeAbsence()
  }

  resume(): void {
    if (this.#farewell === undefined) return
    this.#farewell = undefined
    this.renew()
  }

  leave(): void {
    const { awareness } = this
    this.suspend()
    clocks.set(awareness.doc, awareness.meta.get(awareness.clientID)?.clock ?? 0)
    awareness.off("update", this.#onUpdate)
    if (this.#isOwn) awareness.destroy()
  }

  #onUpdate = ({ added, updated, removed }: Changed, origin: unknown): void => {
    if (this.#farewell !== undefined) return
    if (origin !== this.origin && [...added, ...updated, ...removed].includes(this.awareness.clientID)) this.announce()
  }
}
