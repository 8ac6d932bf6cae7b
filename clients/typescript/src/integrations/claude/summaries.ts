// The SDK's summary of a session, cached in an attribute together with the offset up to which it holds.
//
// The offset makes a stale summary harmless: a list folds the entries after it. The SDKs of the two languages fold different fields, so
// each has an attribute of its own. The value is a text, because a merge patch would mix two objects.

import type { StreamDetails } from "../../read/lists.js"
import { isOneOf } from "../../transport/errors.js"
import { updateAttributes } from "../../write/attributes.js"
import { STALE_OFFSET } from "../log.js"
import { isObject } from "./entries.js"
import type { Log } from "./log.js"
import type { Summary } from "./sdk.js"

const ATTRIBUTE = "summary_typescript"
/** The summaries of both languages leave a quarter of the 4 KiB to other attributes. */
const BYTES_MAX = 1500

/** Empty if there is no summary, if it is too large, or if its offset lies between the parts of an entry. */
export function patchOf({ next, digest: { summary }, joiner }: Log): Record<string, string> {
  if (!summary || joiner.isPending) return {}
  const text = JSON.stringify([next, summary.data])
  return new TextEncoder().encode(JSON.stringify(text)).length <= BYTES_MAX ? { [ATTRIBUTE]: text } : {}
}

/** Sends no request if the cached summary is current. */
export async function summaryOf(log: Log, details: StreamDetails): Promise<Summary["data"]> {
  restore(log, details.attributes[ATTRIBUTE])

  if (log.next !== details.next) {
    await log.readOn().catch((error) => {
      if (!isOneOf(error, STALE_OFFSET)) throw error
      log.reset()
      return log.readOn()
    })

    const patch = patchOf(log)
    // A program that may only read lists without the cache.
    if (ATTRIBUTE in patch) await updateAttributes(log.stream, patch).catch(() => {})
  }
  return log.digest.summary?.data ?? {}
}

function restore(log: Log, text: unknown): void {
  try {
    const [next, data] = JSON.parse(String(text))
    if (typeof next !== "string" || !isObject(data)) return

    log.next = next
    log.digest.summary = { sessionId: log.digest.key.sessionId, mtime: 0, data }
  } catch {
    // The attribute is missing, or another program has changed it.
  }
}
