// Why a span has ended without a result. Pure.

import { read } from "../dialects/index.js"
import { text } from "../messages.js"

/** @typedef {import("./nesting.js").Node} Node */

export const CANCELLED = "the run was cancelled before it had a result"
/** Python's traceback when no exception is being handled. */
const NO_TRACEBACK = "NoneType: None"

/** @param {Node} node */
const exceptionOf = ({ span }) => span.events.find(({ name }) => name === "exception")?.attributes ?? {}

/** The message of a failed span, which can be empty. @param {Node} node */
export const errorOf = (node) => (read(node, "isAbandoned") ? CANCELLED : node.span.error)

/** @param {Node} node */
export function isCancelled(node) {
  if (node.span.error === undefined) return !!read(node, "isAbandoned")
  return text(exceptionOf(node)["exception.type"]).endsWith("CancelledError")
}

/** The error of a span with its traceback. @param {Node} node */
export function failureOf(node) {
  const exception = exceptionOf(node)
  const message = text(exception["exception.message"])
  const trace = text(exception["exception.stacktrace"])
  // Python names the cause at the end of a long traceback.
  if (trace.startsWith("Traceback")) return `${text(exception["exception.type"])}: ${message}\n\n${trace}`
  if (trace && !trace.startsWith(NO_TRACEBACK)) return trace
  return errorOf(node) || message
}
