// The texts of two documents, for Compare. Two documents with the same text have different events.

import { sleep } from "../lib/tasks.js"
import { DocumentReader } from "./reader.js"
import { textAt } from "./state.js"
import { isDocument } from "./view.js"

/**
 * The text of a side up to its end, or nothing if the stream is no document.
 * @param {import("../stream/divergence.js").Side} side @param {import("../api/stream.js").Entry[]} sample @param {AbortSignal} signal
 */
export async function textOfSide({ stream, info, end }, sample, signal) {
  if (!(await isDocument(stream, sample, signal))) return undefined

  const reader = new DocumentReader(stream, () => undefined, signal)
  reader.update(info)
  while (reader.isBusy) await sleep(20, signal)

  if (reader.error) throw reader.error
  if (reader.lacksBeginning || end < reader.start) throw new Error(`${stream.name} was trimmed, and no snapshot has its text at this position`)
  if (reader.end < end) throw new Error(`${stream.name} is too large to be compared here: use \`ursula stream diff\``)
  return textAt(reader.history, reader.versionAt(end))
}
