// The text with which a worker reports why a handler has failed.

import { Retry } from "../transport/errors.js"

const REASON_LENGTH_MAX = 256

/** Never throws, whatever the handler has thrown. */
export function reasonOf(thrown: unknown): string | undefined {
  try {
    const text = thrown instanceof Retry ? thrown.reason : describe(thrown)
    // The server refuses a lone surrogate, which the cut can also leave.
    return text?.slice(0, REASON_LENGTH_MAX).replace(/\p{Cs}/gu, "?") || undefined
  } catch {
    return undefined
  }
}

function describe(thrown: unknown): string {
  const { name = "Error", message, constructor: type } = Object(thrown)
  if (typeof message !== "string") return String(thrown)

  // A subclass inherits the name `Error`, unless it sets its own.
  const typeName = (name === "Error" && thrown instanceof Error && type.name) || name
  return message ? `${typeName}: ${message}` : typeName
}
