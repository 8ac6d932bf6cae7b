// JSON as the library reads and writes it. A read rounds no integer, and a write keeps the value or fails.
//
// The runtime parses and prints. Parsers in JavaScript need seconds and hundreds of megabytes for a text of 16 MiB.

import { malformed } from "./errors.js"

/** Where an integer beyond 2^53 - 1 can begin inside an object or an array. Offsets and fractions do not match. */
const LARGE_INTEGER = /[\s:,[]-?(?:9\d{15}|\d{17})/

/**
 * Parses JSON of the server. With `bigInts`, integers beyond 2^53 - 1 become a `bigint`.
 * @throws UrsulaError `malformed_response`
 */
export function parseJson(json: string | Uint8Array, bigInts = true): any {
  const text = typeof json === "string" ? json : new TextDecoder().decode(json)
  try {
    const value: unknown = JSON.parse(text)
    const mayBeRounded = bigInts && (typeof value === "number" || LARGE_INTEGER.test(text))
    return mayBeRounded ? JSON.parse(text, keepInteger) : value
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

/** A reviver that reads a large integer from its digits, because `value` is rounded already. */
function keepInteger(_key: string, value: unknown, context: { source?: string }): unknown {
  if (typeof value !== "number" || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value

  const digits = context.source!
  return /^-?\d+$/.test(digits) ? BigInt(digits) : value
}

/**
 * @param bigInts whether a read returns a `bigint` unchanged
 * @throws TypeError if JSON would drop or change a part of the value
 */
export function toJson(value: unknown, bigInts = true): string {
  // A replacer makes `JSON.stringify` several times slower.
  if (isFlat(value)) return JSON.stringify(value)

  const json: string | undefined = JSON.stringify(value, function (this: Record<string, unknown>, key, converted) {
    // Programs give `BigInt` a method `toJSON`, and that of an invalid date returns null.
    const original = this[key]
    const member = typeof original === "bigint" || (converted === null && original instanceof Date) ? original : converted
    if (isError(member)) return fieldsOf(member)
    if (member === undefined ? Array.isArray(this) : !hasJson(member, bigInts)) throw unstorable(key, member)

    // Without an exponent, a large number would be read as an integer, and as another one.
    const isLarge = typeof member === "number" && Math.abs(member) > Number.MAX_SAFE_INTEGER
    if (!isLarge && typeof member !== "bigint") return member
    return JSON.rawJSON(isLarge ? member.toExponential() : String(member))
  })
  if (json === undefined) throw unstorable("", undefined)

  return json
}

/** Whether this is a plain object of texts, usual numbers and booleans, as a token is. */
function isFlat(value: unknown): boolean {
  if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) !== Object.prototype) return false
  for (const key in value) {
    const member = (value as Record<string, unknown>)[key]
    const isUsualNumber = typeof member === "number" && Math.abs(member) <= Number.MAX_SAFE_INTEGER
    if (typeof member !== "string" && !isUsualNumber && typeof member !== "boolean") return false
  }
  return !("toJSON" in value)
}

/** Whether JSON holds a value, apart from its members. */
function hasJson(value: unknown, bigInts: boolean): boolean {
  if (typeof value === "number") return Number.isFinite(value)
  if (typeof value === "bigint") return bigInts
  if (typeof value !== "object") return typeof value === "string" || typeof value === "boolean"
  if (value === null || Array.isArray(value)) return true

  // A plain object can be of another realm. An instance without fields keeps its content where JSON does not look.
  const prototype = Object.getPrototypeOf(value)
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null
  return isPlain || (tagOf(value) === "Object" && Object.keys(value).length > 0)
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return tagOf(value) === "Object"
}

function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1)
}

function isError(value: unknown): value is Error {
  return typeof value === "object" && (value instanceof Error || tagOf(value) === "Error")
}

/**
 * Describes an error, of which `JSON.stringify` leaves out all that matters. Fields such as the `Headers` of a response
 * must not prevent the report of a failure. The stack stays out, because it shows the files of the program.
 */
function fieldsOf(error: Error): object {
  const fields = Object.entries<any>({ ...error, name: error.name, message: error.message, cause: error.cause })
  return Object.fromEntries(fields.filter(([, field]) => hasJson(field, true) || isError(field) || field?.toJSON))
}

function unstorable(key: string, value: unknown): TypeError {
  const place = key ? `the member ${JSON.stringify(key)}` : "the value"
  if (typeof value === "bigint") return new TypeError(`${place} is a bigint, which this reader would round: store it as a string`)

  const type = typeof value === "object" ? (value?.constructor?.name ?? tagOf(value)) : typeof value
  const what = value instanceof Date || typeof value === "number" || value === undefined ? String(value) : `of the type ${type}`
  return new TypeError(`${place} is ${what}, which cannot be stored as JSON: convert it, or give it a method \`toJSON\``)
}
