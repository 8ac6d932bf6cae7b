// JSON as the library reads and writes it: with errors, and on request with integers that a number cannot hold.

import { malformed } from "./errors.js"

/** Stands before the digits of a bigint while it is a string. No message can guess it. */
const MARK = `bigint-${Math.random()}${Math.random()}:`
const MARKED = new RegExp(`"${MARK}(-?\\d+)"`, "g")

/**
 * Parses JSON of the server. With `bigInts`, integers beyond 2^53 - 1 become a `bigint`.
 * @throws UrsulaError `malformed_response`
 */
export function parseJson(json: string | Uint8Array, bigInts = false): any {
  const text = typeof json === "string" ? json : new TextDecoder().decode(json)
  try {
    if (!bigInts || !/\d{16}/.test(text)) return JSON.parse(text)
    return JSON.parse(mark(text), (_, value) =>
      typeof value === "string" && value.startsWith(MARK) ? BigInt(value.slice(MARK.length)) : value,
    )
  } catch (cause) {
    throw malformed(`${JSON.stringify(text.slice(0, 100))} instead of JSON`, cause)
  }
}

/** Parses what must be an object. @throws UrsulaError `malformed_response` */
export function parseObject(json: string | Uint8Array, bigInts?: boolean): any {
  const value = parseJson(json, bigInts)
  if (typeof value !== "object" || value === null) throw malformed(`${value} instead of an object`)
  return value
}

/** Turns large integers into strings. Node 20 does not show a reviver the text of a number. */
function mark(json: string): string {
  let isText = false
  return json.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') isText = !isText
    return !isText && /^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${MARK}${token}"` : token
  })
}

/** @throws TypeError if the value has no JSON */
export function toJson(value: unknown, bigInts = false): string {
  // A replacer makes `JSON.stringify` several times slower.
  if (isFlat(value)) return JSON.stringify(value)
  let hasBigInts = false
  const json: string | undefined = JSON.stringify(value, function (this: Record<string, unknown>, key, member) {
    // The original, because programs give `BigInt` a method `toJSON`.
    const original = bigInts ? this[key] : member
    if (typeof original !== "bigint") return member instanceof Error ? fieldsOf(member) : member
    if (!bigInts) throw new TypeError("a bigint needs the option `bigInts` of the client")
    hasBigInts = true
    return MARK + original
  })
  if (json === undefined) throw new TypeError(`${typeof value} cannot be stored as JSON`)
  return hasBigInts ? json.replace(MARKED, "$1") : json
}

/** Whether this is a plain object of texts, numbers and booleans, as a token is. */
function isFlat(value: unknown): boolean {
  if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) !== Object.prototype) return false
  for (const key in value) {
    const member = (value as Record<string, unknown>)[key]
    if (typeof member !== "string" && typeof member !== "number" && typeof member !== "boolean") return false
  }
  return !("toJSON" in value)
}

/** `JSON.stringify` leaves out all that matters of an error. The stack stays out, because it shows the files of the program. */
function fieldsOf(error: Error): object {
  return { ...error, name: error.name, message: error.message, cause: error.cause }
}
