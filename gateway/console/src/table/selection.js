// Which streams the address of the table selects, and links that change it.

import { condition } from "../lib/json.js"
import { filterOf, link } from "../ui/links.js"

/**
 * @typedef {ReturnType<typeof selectionOf>} Selection
 * @typedef {(changes: import("../api/server.js").Query) => string} LinkWith
 */

const HAS_FAILED = "/status==[failed,error]"

/** @param {import("../ui/links.js").Context} context */
export function selectionOf({ server, route: { bucket, query } }) {
  const prefix = query.get("prefix") ?? ""
  const status = query.get("status") ?? ""
  const hours = query.get("hours") ?? ""
  /** The name of a column, after a `-` if the order is descending. */
  const sort = query.get("sort") ?? ""
  /** Whether traces without a model are `shown` or `hidden`. By default, they are hidden if other streams are found. */
  const plain = query.get("plain") ?? ""
  const attribute = query.getAll("attribute")
  const filter = filterOf(query)
  const after = query.get("after") ?? undefined
  // A later page must have the same beginning.
  const since = query.get("at") ?? Math.max(0, Math.round(server.now() - Number(hours) * 3_600_000))
  const at = Number(hours) > 0 ? since : undefined
  /** All conditions on attributes. */
  const having = status ? [...attribute, status === "failed" ? HAS_FAILED : condition(["status"], status)] : attribute
  /** @type {LinkWith} */
  const linkWith = (changes) =>
    link(bucket, "", { prefix, status, hours, attribute, ...filter, sort, plain, ...changes })
  return { prefix, status, hours, sort, plain, attribute, filter, after, at, having, linkWith }
}
