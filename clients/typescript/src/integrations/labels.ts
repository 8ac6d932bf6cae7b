// The one rule by which the modules for agent frameworks write attributes. clients/testing/vectors/run_attributes.json tests it.

import type { Stream } from "../stream.js"
import { isOneOf } from "../transport/errors.js"
import { toJson } from "../transport/json.js"
import { attributes, updateAttributes } from "../write/attributes.js"
import type { StoredAttributes } from "../write/attributes.js"
import { ABANDONED } from "../write/keepalive.js"
import { title } from "./runs.js"

type Attributes = Record<string, unknown>

export interface Labels {
  /** What the module maintains: written if it is missing or differs. `null` removes. */
  maintained: Record<string, string | number | null>
  /** Written only where the stream lacks the key. */
  defaults: Attributes
  /** A title that counts as missing, because its message was cleared or edited. */
  staleTitle?: string
}

/** A title from `text`, and the caller's `own` attributes, which can replace it or prevent it with `null`. */
export function defaultsOf(own: object = {}, text = ""): Attributes {
  const given = Object.entries(own).filter(([, value]) => value !== undefined)
  const all = Object.entries({ title: title(text) || null, ...Object.fromEntries(given) })
  return Object.fromEntries(all.filter(([, value]) => value !== null))
}

/**
 * Brings the attributes of a stream up to date, and returns them.
 * @param known the result of an earlier call, which saves a request unless the attributes have changed since
 */
export function label(stream: Stream<any, any>, labels: Labels, known?: StoredAttributes): Promise<StoredAttributes> {
  return changeAttributes(stream, (present) => patchOf(present, labels), known)
}

/** Applies the patch that follows from the present attributes. It is conditional, so a concurrent rename lasts. */
export async function changeAttributes(
  stream: Stream<any, any>,
  patchFor: (present: Attributes) => Attributes,
  known?: StoredAttributes,
): Promise<StoredAttributes> {
  for (; ; known = undefined) {
    const present = known ?? (await attributes(stream))
    const patch = patchFor(present.attributes)
    if (Object.keys(patch).length === 0) {
      if (known) continue
      return present
    }
    try {
      const etag = await updateAttributes(stream, patch, { ifMatch: present.etag })
      const entries = Object.entries({ ...present.attributes, ...patch })
      return { attributes: Object.fromEntries(entries.filter(([key]) => patch[key] !== null)), etag }
    } catch (error) {
      if (!isOneOf(error, ["attributes_mismatch"])) throw error
    }
  }
}

/** Maintains the attribute `run`, unless the caller's `own` attributes use that name. */
export function runLabel(own: object | undefined, run: string | null): Labels["maintained"] {
  return (own as Attributes | undefined)?.["run"] === undefined ? { run } : {}
}

/** Whether the timer of this run has marked it as failed. */
export function isAbandoned(present: Attributes, run: unknown): boolean {
  const isSameRun = toJson({ run: present["run"] }) === toJson({ run })
  return isSameRun && present["status"] === ABANDONED.status && present["error"] === ABANDONED.error
}

function patchOf(present: Attributes, { maintained, defaults, staleTitle }: Labels): Attributes {
  const lacking = Object.fromEntries(Object.entries(defaults).filter(([key]) => !Object.hasOwn(present, key)))
  const renewed = staleTitle && present["title"] === staleTitle ? { title: defaults["title"] ?? null } : {}
  const run = maintained["run"] ?? present["run"]
  // The records of a killed run still say that it runs. Only its own renewal proves that.
  const mark = maintained["status"] === "running" && isAbandoned(present, run) ? ABANDONED : {}
  const wanted = Object.entries({ ...lacking, ...renewed, ...maintained, ...mark })
  return Object.fromEntries(wanted.filter(([key, value]) => value !== (present[key] ?? null)))
}
