// Tells the server's answer to a change from other successes: the page of a login, or the response to the GET that a
// browser sends in place of a change after some redirects.

/** @typedef {import("./server.js").Request} Request */

/** @param {Request} request */
export const isChange = ({ method = "GET" }) => method !== "GET" && method !== "HEAD"

/** Whether a successful response is that of this change. @param {Request} request @param {Response} response */
export function answers({ method, path }, { status, headers }) {
  if (method === "DELETE" || method === "PATCH") return status === 204
  if (/^[^/]+\/__ds\/erasures$/.test(path)) return status === 202
  // The console pushes only folds that are missing, which a GET would not find.
  if (/^[^/]+\/__ds\/(folds|otlp)\//.test(path)) return headers.get("content-type") === "application/json"

  // A page can end before the tail. Some proxies also give an `ETag` to the empty response to a change.
  const hasContent = status === 200 && headers.get("content-length") !== "0"
  const isPage = headers.has("stream-up-to-date") || (hasContent && headers.has("etag"))
  return headers.has("stream-next-offset") && !isPage
}

/** What to tell the user about a response that is not that of the change. @param {Response} response */
export function explain({ type, redirected, url }) {
  const advice = "Reload the page, and check whether the change was made"
  if (redirected) return `the request was redirected to ${url.split("?")[0]}. ${advice}`
  if (type === "opaqueredirect") return `the request was redirected to an address that the browser does not reveal. ${advice}`
  return `the response does not come from the server. ${advice}`
}
