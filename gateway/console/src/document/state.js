// A document as plain text, for the places that show the state of a stream. Pure.

import { History } from "./history.js"
import { linesOf, textOf } from "./lines.js"
import { readUpdate } from "./update.js"
import { rootsAt } from "./version.js"

/** @param {History} history @param {number} version */
export const textAt = (history, version) => textOf(linesOf(rootsAt(history, version, false)))

/** The text in a state of the fold `yjs`, unless that is damaged or too large. @param {Uint8Array} state */
export function textOfState(state) {
  const history = new History()
  history.add(readUpdate(state))

  if (history.isFull || history.damaged.size > 0) return undefined
  return textAt(history, history.latest)
}
