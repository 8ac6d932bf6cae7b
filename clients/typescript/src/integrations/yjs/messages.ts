// The messages and snapshots of a document, and the Yjs updates in them. Sends no request.
//
// A message has a Yjs update or the presence of an editor, both in base64. Updates may arrive twice and in any order.

import * as Y from "yjs"

import type { Event, Snapshot } from "../../read/events.js"
import type { Stream } from "../../stream.js"
import { fromBase64 } from "../../transport/content.js"
import { UrsulaError } from "../../transport/errors.js"

export type Content = { update?: string; presence?: string }
export type Stored = Event<Content, Uint8Array>
export type DocumentStream = Stream<Content, Uint8Array>
export type OnSkipped = (next: string, error: unknown) => void

/** About what a reader receives with each message beside its base64: offsets, a time and JSON. */
const ENVELOPE_BYTES = 100

/** About how many bytes it takes to read the messages among these events. */
export function bytesOf(events: Stored[]): number {
  let bytes = 0
  for (const event of events) {
    if (event.kind === "snapshot") continue
    const content = event.data?.update ?? event.data?.presence
    bytes += ENVELOPE_BYTES + (typeof content === "string" ? content.length : 0)
  }
  return bytes
}

/** The update of a message, if it has a valid one. @throws for a snapshot that does not contain the document */
export function updateOf(event: Stored, onSkipped: OnSkipped): Uint8Array | undefined {
  if (event.kind === "snapshot") {
    if (!isDocument(event)) throw incomplete()
    return event.data
  }
  if (!event.data?.update) return undefined
  try {
    const update = fromBase64(event.data.update)
    // Yjs would apply a part of an invalid update before it fails.
    Y.decodeUpdate(update)
    return update
  } catch (error) {
    onSkipped(event.next, error)
    return undefined
  }
}

/** Whether a snapshot has the whole document: it is not the checkpoint of another program, nor a state without its beginning. */
export function isDocument({ data, type }: Snapshot<unknown>): boolean {
  return data instanceof Uint8Array && !type.includes("; fold-start=")
}

export function incomplete(): UrsulaError {
  const message = "the beginning of the document was trimmed, and no snapshot contains it"
  return new UrsulaError("offset_gone", message, { status: 410 })
}

/** The default for messages that are skipped. */
export function warnOfSkipped(name: string): OnSkipped {
  return (next, error) => console.warn(`ursula: skipped an invalid message of ${name} before ${next}:`, error)
}

export function isEmpty(doc: Y.Doc): boolean {
  return doc.store.clients.size === 0
}

/** What a document has beyond these updates, or nothing. */
export function missingIn(updates: Uint8Array[], doc: Y.Doc): Uint8Array | undefined {
  const copy = new Y.Doc({ gc: false })
  copy.transact(() => updates.forEach((update) => Y.applyUpdate(copy, update)))
  const beyond = Y.encodeStateAsUpdate(doc, Y.encodeStateVector(copy))
  // `beyond` has all deletions of the document. The copy reports only what is new to it.
  let missing: Uint8Array | undefined
  copy.on("update", (update: Uint8Array, origin: unknown) => {
    if (origin === doc) missing = update
  })
  Y.applyUpdate(copy, beyond, doc)
  return missing
}
