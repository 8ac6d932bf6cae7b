// The SDK's summary of a session, cached in an attribute together with the offset up to which it holds.
//
// The offset makes a stale summary harmless: a list folds the entries after it. The SDKs of the two languages fold different fields, so
// each has an attribute of its own. The value is a text, because a merge patch would mix two objects.

import type { StreamDetails } from "../../read/lists.js"
import type { Stream } from "../../stream.js"
import { isOneOf } from "../../transport/errors.js"
import { updateAttributes } from "../../write/attributes.js"
import { Digest, isObject } from "./digest.js"
import type { Entry, FoldSummary, SessionKey, Summary } from "./sdk.js"

const ATTRIBUTE = "summary_typescript"
/** The summaries of both languages leave a quarter of the 4 KiB to other attributes. */
const BYTES_MAX = 1500
/** The offset is trimmed, or of another stream with this name. */
export const STALE_OFFSET = ["offset_gone", "offset_invalid"]

/** Empty if there is no summary, if it is too large, or if its offset lies between the parts of an entry. */
export function patchOf({ tail, summary, joiner }: Digest): Record<string, string> {
  if (!summary || joiner.isPending) return {}
  const text = JSON.stringify([tail, summary.data])
  return new TextEncoder().encode(JSON.stringify(text)).length <= BYTES_MAX ? { [ATTRIBUTE]: text } : {}
}

/** Sends no request if the cached summary is current. */
export async function summaryOf(
  stream: Stream<Entry, unknown>,
  key: SessionKey,
  details: StreamDetails,
  fold: FoldSummary,
): Promise<Summary["data"]> {
  let digest = restore(new Digest(key, fold), details.attributes[ATTRIBUTE])
  if (digest.tail !== details.next) {
    await foldRest(stream, digest).catch((error) => {
      if (!isOneOf(error, STALE_OFFSET)) throw error
      return foldRest(stream, (digest = new Digest(key, fold)))
    })
    const patch = patchOf(digest)
    // A program that may only read lists without the cache.
    if (ATTRIBUTE in patch) await updateAttributes(stream, patch).catch(() => {})
  }
  return digest.summary?.data ?? {}
}

function restore(digest: Digest, text: unknown): Digest {
  try {
    const [tail, data] = JSON.parse(String(text))
    if (typeof tail === "string" && isObject(data)) {
      digest.tail = tail
      digest.summary = { sessionId: digest.key.sessionId, mtime: 0, data }
    }
  } catch {
    // The attribute is missing, or another program has changed it.
  }
  return digest
}

async function foldRest(stream: Stream<Entry, unknown>, digest: Digest): Promise<void> {
  for await (const event of stream.read({ from: digest.tail })) digest.add(event.data, event.next)
}
