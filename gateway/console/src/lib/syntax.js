// Divides a file into JSON values, and names the place of a syntax error. The errors of `JSON.parse` often have none.

import { elements, find, isJson } from "./json.js"

/**
 * @typedef {{ end: number, isValid: boolean }} Scan An invalid value ends at its first error.
 * @typedef {"value" | "key" | ":" | ","} Expected
 */

const CONTENT = /[^ \t\n]|$/g
const WORD_END = /[^\w.+-]|$/g
const STRING_STOP = /["\\]|[^ -\uffff]|$/g
/** Also an escape that the end of the text cuts off. */
const ESCAPE = /^\\(["\\/bfnrt]|u[\da-fA-F]{4}|(u[\da-fA-F]{0,3})?$)/
const EXCERPT_LENGTH = 20

/** The lines of JSON Lines, the elements of an array, or the documents in a file. @param {string} file */
export function valuesIn(file) {
  const text = file.replace(/^\ufeff+/, "").replace(/\r\n?/g, "\n").trimEnd()
  const document = text.trimStart()
  if (isJson(document)) return document[0] === "[" ? elements(document) : [document]
  const [first = "", second = ""] = document.split("\n", 2)
  const isLines = isJson(first) || (first[0] === "{" && second[0] === "{" && isJson(second))
  return isLines ? linesIn(text) : documentsIn(text)
}

/** @param {string} text */
function linesIn(text) {
  const lines = text.split("\n")
  return lines.flatMap((line, index) => {
    const value = line.trim()
    if (value === "") return []
    if (isJson(value)) return [value]
    const { end } = scanValue(line, line.indexOf(value))
    // An agent that is killed can leave half a line.
    const isCut = index === lines.length - 1 && end === line.length
    if (!isCut) throw syntaxError(line, find(CONTENT, line, end), index)
    return [JSON.stringify({ type: "cut-off line", text: value })]
  })
}

/** @param {string} text */
function documentsIn(text) {
  const values = []
  let start = find(CONTENT, text, 0)
  while (start < text.length) {
    const { end, isValid } = scanValue(text, start)
    if (!isValid) throw syntaxError(text, end, 0)
    values.push(text.slice(start, end))
    start = find(CONTENT, text, end)
  }
  return values
}

/** @param {string} text @param {number} at @param {number} linesBefore */
function syntaxError(text, at, linesBefore) {
  const next = text[find(CONTENT, text, at + 1)]
  const lines = text.slice(0, at).split("\n")
  const column = (lines.at(-1) ?? "").length + 1
  const [excerpt] = text.slice(at, at + EXCERPT_LENGTH).split("\n")
  let cause = excerpt ? `has an unexpected “${excerpt}”` : "ends too early"
  const followsValue = !":,[{".includes(text.slice(0, at).trimEnd().slice(-1))
  if (followsValue && text[at] === "," && (next === "}" || next === "]")) cause = "has a trailing comma"
  return new Error(`it is not JSON: its line ${linesBefore + lines.length} ${cause}, at column ${column}`)
}

/** @param {string} text @param {number} start @returns {Scan} */
function scanValue(text, start) {
  /** @type {string[]} */
  const closers = []
  /** @type {Expected} */
  let expected = "value"
  let previous = start
  let end = start
  do {
    const at = find(CONTENT, text, end)
    const letter = text[at] ?? ""
    end = at + 1
    if (letter === closers.at(-1)) {
      if (text[previous] === ",") return { end: previous, isValid: false }
      const isEmpty = text[previous] === "{" || text[previous] === "["
      if (expected !== "," && !isEmpty) return { end: at, isValid: false }
      closers.pop()
      expected = ","
    } else if (letter === expected) {
      expected = letter === "," && closers.at(-1) === "}" ? "key" : "value"
    } else if (expected === "value" && (letter === "{" || letter === "[")) {
      closers.push(letter === "{" ? "}" : "]")
      expected = letter === "{" ? "key" : "value"
    } else if (expected === "value" || (expected === "key" && letter === '"')) {
      const scalar = letter === '"' ? scanString(text, at) : scanWord(text, at)
      if (!scalar.isValid) return scalar
      end = scalar.end
      expected = expected === "key" ? ":" : ","
    } else {
      return { end: at, isValid: false }
    }
    previous = at
  } while (closers.length > 0)
  return { end, isValid: true }
}

/** @param {string} text @param {number} quote @returns {Scan} */
function scanString(text, quote) {
  let at = find(STRING_STOP, text, quote + 1)
  while (ESCAPE.test(text.slice(at, at + 6))) at = find(STRING_STOP, text, at + 2)
  return text[at] === '"' ? { end: at + 1, isValid: true } : { end: at, isValid: false }
}

/** A number or a literal. @param {string} text @param {number} start @returns {Scan} */
function scanWord(text, start) {
  const end = find(WORD_END, text, start)
  const word = text.slice(start, end)
  if (isJson(word)) return { end, isValid: true }
  const isPrefix = isJson(`${word}0`) || ["true", "false", "null"].some((literal) => literal.startsWith(word))
  return { end: isPrefix && end === text.length ? end : start, isValid: false }
}
