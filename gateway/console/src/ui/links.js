// The places of the console. They are in the fragment of the URL, so links work below any path and never reach a server's log.

import { encodeName } from "../api/stream.js"

/**
 * @typedef {{ bucket: string, screen: string, name: string, query: URLSearchParams }} Route
 * @typedef {object} Context What a screen gets from the shell.
 * @property {import("../api/server.js").Server} server
 * @property {Route} route
 * @property {AbortSignal} signal Aborted when the user leaves the screen.
 * @property {(permission: string, name?: string) => boolean} may Whether the token permits something in the bucket.
 * @property {() => number | undefined} keepsDeleted For how many seconds the bucket does.
 * @property {() => void} startDemo
 * @property {() => void} chooseFiles Asks for transcripts to store.
 * @typedef {object} Screen
 * @property {HTMLElement} element
 * @property {string} title
 * @property {() => void} [draw] Called when the permissions are known.
 * @property {() => import("../api/server.js").Request[]} requests What "Copy as curl" shows.
 */

/** @param {string} hash @returns {Route} */
export function parseRoute(hash) {
  const [, path = "", query] = /^#?\/?([^?]*)\??(.*)$/s.exec(hash) ?? []
  const [bucket = "", screen = "", ...name] = path.split("/").map((segment) => {
    try {
      return decodeURIComponent(segment)
    } catch {
      return segment
    }
  })
  return { bucket, screen, name: name.join("/"), query: new URLSearchParams(query) }
}

/** @param {string} bucket @param {string} screen @param {import("../api/server.js").Query} query */
export function link(bucket, screen = "", query = {}) {
  const pairs = Object.entries(query).flatMap(([name, values]) => [values || []].flat().map((value) => [name, String(value)]))
  const text = new URLSearchParams(pairs).toString().replaceAll("%2F", "/")
  return `#/${encodeURIComponent(bucket)}${screen && `/${screen}`}${text && `?${text}`}`
}

/** @param {{ bucket: string, name: string }} stream @param {import("../api/server.js").Query} query */
export const streamLink = ({ bucket, name }, query = {}) => link(bucket, `stream/${encodeName(name)}`, query)

/** Opens a place; the present one is read again. @param {string} target */
export function go(target) {
  const before = location.hash
  location.hash = target
  if (location.hash === before) dispatchEvent(new Event("hashchange"))
}

/** @param {URLSearchParams} query @returns {import("../api/stream.js").Filter} */
export const filterOf = (query) => ({ where: query.getAll("where"), contains: query.getAll("contains") })

/** The condition that a user has typed. A pointer alone could be a path, so it needs `has:`. @param {string} typed */
export const conditionIn = (typed) =>
  /^has:(\/.*)/.exec(typed)?.[1] ?? (/^(!"?\/|=|("\/[^"]*"|\/[^\s=!<>?]*)(!?=|[<>]))/.test(typed) ? typed : undefined)

/**
 * Adds what a user typed: a condition, or else text.
 * @param {import("../api/stream.js").Filter} filter
 * @param {string} typed
 */
export function withTyped(filter, typed, isJson = true) {
  const where = isJson ? conditionIn(typed) : undefined
  const kind = where ? "where" : "contains"
  return typed ? { ...filter, [kind]: [...new Set([...filter[kind], where ?? typed])] } : filter
}
