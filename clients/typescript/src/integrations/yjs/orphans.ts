// Notices edits of a document whose providers were all destroyed. The strict mode of React leaves such documents behind.

import type * as Y from "yjs"

import { shared } from "../../transport/copies.js"

interface Providers {
  count: number
  /** Ends the watch for edits while there is no provider. */
  unwatch?: () => void
}

const documents = shared("yjs documents", () => new WeakMap<Y.Doc, Providers>())

/**
 * Counts a provider of a document.
 * @returns what to call when it is destroyed. If it was the last one, `onEdit` hears of each update until there is another.
 */
export function adopt(doc: Y.Doc, onEdit: (origin: unknown) => void): () => void {
  const providers = documents.get(doc) ?? { count: 0 }
  documents.set(doc, providers)
  providers.count += 1
  providers.unwatch?.()
  return () => {
    providers.count -= 1
    if (providers.count > 0) return
    const onUpdate = (_: Uint8Array, origin: unknown) => onEdit(origin)
    doc.on("update", onUpdate)
    providers.unwatch = () => doc.off("update", onUpdate)
  }
}
