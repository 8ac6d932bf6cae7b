// Reads JSON as text. `JSON.parse` rounds large numbers, reorders numeric keys and drops repeated ones, so a value stays its
// text here, and only the level that is asked for is divided. The text must be valid JSON.

/** @typedef {"object" | "array" | "string" | "number" | "literal"} Kind */

const STRUCTURE = /["[\]{}]/g
const SCALAR_END = /[\s,\]}]|$/g
const CONTENT = /[^\s,:]|$/g
/** Deeper levels are not indented further, so that indented text grows linearly. */
const INDENT_MAX = 20

/** @param {string} text @returns {Kind} */
export function kindOf(text) {
  const first = text[0] ?? ""
  if (first === "{") return "object"
  if (first === "[") return "array"
  if (first === '"') return "string"
  return /[-\d]/.test(first) ? "number" : "literal"
}

/** @param {string} text */
export const isContainer = (text) => text[0] === "{" || text[0] === "["

/** @param {string} text */
export function isJson(text) {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

/** The position of the next match. @param {RegExp} pattern @param {string} text @param {number} from */
export function find(pattern, text, from) {
  pattern.lastIndex = from
  return pattern.exec(text)?.index ?? text.length
}

/** @param {string} text @param {number} quote The position of the opening quote. */
function endOfString(text, quote) {
  for (let at = text.indexOf('"', quote + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let backslashes = 0
    while (text[at - 1 - backslashes] === "\\") backslashes += 1
    if (backslashes % 2 === 0) return at + 1
  }
  return text.length
}

/** @param {string} text @param {number} start */
function endOfValue(text, start) {
  if (text[start] === '"') return endOfString(text, start)
  if (text[start] !== "{" && text[start] !== "[") return find(SCALAR_END, text, start + 1)
  let [at, depth] = [start, 0]
  do {
    at = find(STRUCTURE, text, at)
    if (text[at] === '"') at = endOfString(text, at)
    else depth += "{[".includes(text[at++] ?? "]") ? 1 : -1
  } while (depth > 0 && at < text.length)
  return at
}

/**
 * The members of an object, or the elements of an array with their indexes. Other values have none.
 * @param {string} text
 * @returns {Generator<[string, string]>}
 */
export function* members(text) {
  if (!isContainer(text)) return
  let at = find(CONTENT, text, 1)
  for (let index = 0; at < text.length && text[at] !== "}" && text[at] !== "]"; index++) {
    let key = String(index)
    if (text[0] === "{") {
      const end = endOfString(text, at)
      key = JSON.parse(text.slice(at, end))
      at = find(CONTENT, text, end)
    }
    const end = endOfValue(text, at)
    yield [key, text.slice(at, end)]
    at = find(CONTENT, text, end)
  }
}

/** The elements of an array. Other values have none. @param {string | undefined} text */
export const elements = (text) => (text?.[0] === "[" ? Array.from(members(text), ([, value]) => value) : [])

/**
 * The first members of a value.
 * @param {string} text
 * @param {number} count
 */
export function firstMembers(text, count) {
  const found = []
  for (const member of members(text)) {
    if (found.push(member) >= count) break
  }
  return found
}

/**
 * The members by their keys. Of a repeated key the last counts, as in the server.
 * @param {string | undefined} text
 */
export const fields = (text) => new Map(members(text ?? ""))

/**
 * The value at a path of keys.
 * @param {string | undefined} text
 * @param {string[]} path
 */
export function pick(text, path) {
  for (const wanted of path) {
    let found
    for (const [key, value] of members(text ?? "")) if (key === wanted) found = value
    text = found
  }
  return text
}

/**
 * The content of a JSON string.
 * @param {string | undefined} text
 * @returns {string | undefined}
 */
export const stringOf = (text) => (text?.[0] === '"' ? JSON.parse(text) : undefined)

/** A string without its quotes, and any other value as it is. @param {string} text */
export const plain = (text) => stringOf(text) ?? text

/** Marks the digits of an integer that a number of JavaScript would round. */
const LARGE = "\ue000#"

/**
 * For events of known formats, where speed counts. Large integers are marked strings, which `stringify` restores.
 * @param {string} text @returns {any}
 */
export function parse(text) {
  if (!/[:,[]\s*-?\d{16}/.test(text)) return JSON.parse(text)
  return JSON.parse(
    text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[-\d.eE+]+/g, (token) => (/^-?\d{16,}$/.test(token) ? `"${LARGE}${token}"` : token)),
  )
}

/** @param {unknown} value */
export const stringify = (value) => (JSON.stringify(value) ?? "").replace(/"\ue000#(-?\d+)"/g, "$1")

/** An integer as `parse` would return it. @param {bigint} value */
export const largeNumber = (value) => (Number.isSafeInteger(Number(value)) ? Number(value) : LARGE + value)

/** The number in a result of `parse`, also in a string. @param {unknown} value */
export const numberOf = (value) => Number(typeof value === "string" ? value.replace(LARGE, "") : value)

/** An object of keys and JSON values. @param {Iterable<[string, string]>} pairs */
export const objectOf = (pairs) => `{${[...pairs].map(([key, value]) => `${JSON.stringify(key)}:${value}`)}}`

/**
 * The same text with another value at a path.
 * @param {string} text @param {(string | number)[]} path @param {(value: string) => string} change
 * @returns {string}
 */
export function withValue(text, [step, ...rest], change) {
  if (step === undefined) return change(text)
  const all = [...members(text)].map(
    ([key, value]) => /** @type {[string, string]} */ ([key, key === `${step}` ? withValue(value, rest, change) : value]),
  )
  return text[0] === "[" ? `[${all.map(([, value]) => value)}]` : objectOf(all)
}

/** A JSON pointer. @param {string[]} path */
export const pointer = (path) => path.map((key) => `/${key.replaceAll("~", "~0").replaceAll("/", "~1")}`).join("")

/**
 * The condition for `where` that a value at a path fulfils.
 * @param {string[]} path
 * @param {string} value
 */
export function condition(path, value) {
  const place = pointer(path)
  return `${/[=!<>]/.test(place) ? JSON.stringify(place) : place}=${value}`
}

/** The same value with one member on each line. @param {string} text */
export function indent(text) {
  let [result, depth] = ["", 0]
  const line = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`
  for (let at = 0; at < text.length;) {
    const first = text[at] ?? ""
    const isEmpty = text.startsWith("{}", at) || text.startsWith("[]", at)
    const end = !isEmpty && /[\s{}[\],:]/.test(first) ? at + 1 : endOfValue(text, at)
    const token = text.slice(at, end)
    if (token === "{" || token === "[") {
      depth += 1
      result += token + line()
    } else if (token === "}" || token === "]") {
      depth -= 1
      result += line() + token
    } else if (token === ",") result += token + line()
    else result += token === ":" ? ": " : token.trim()
    at = end
  }
  return result
}
