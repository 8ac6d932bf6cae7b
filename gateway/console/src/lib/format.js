// Sizes, times and text for people, and times that people type.

/** Characters that would be invisible, or would reverse the text around them. Tabs and line feeds are not among them. */
const HIDDEN = /[^\P{Cc}\t\n]|[\p{Bidi_Control}\p{Cs}\u200b\ufeff]/gu
/** A UUID, or a long hexadecimal number. */
const RANDOM_ID = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|[\da-f]{24,}/gi
/** @type {Record<string, number>} */
const UNIT_MS = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** The text with hidden characters as escapes. @param {string} text */
export const visible = (text) =>
  text.replace(HIDDEN, (hidden) => (hidden === "\r" ? "\\r" : `\\u${hidden.charCodeAt(0).toString(16).padStart(4, "0")}`))

/**
 * The first characters, without half of a surrogate pair.
 * @param {string} text
 * @param {number} length
 */
export function cut(text, length) {
  if (text.length <= length) return text
  return `${text.slice(0, (text.codePointAt(length - 1) ?? 0) > 0xffff ? length - 1 : length)}…`
}

/**
 * The beginning of a text, for one line.
 * @param {string} text
 * @param {number} length
 */
export const oneLine = (text, length) => visible(cut(text, length)).replaceAll("\n", "↵")

/** @param {string} text */
export const hasRandomId = (text) => text.search(RANDOM_ID) >= 0

/** A text with only the ends of its random ids, whose beginnings can be times. @param {string} text */
export const withShortIds = (text) => text.replace(RANDOM_ID, (id) => `…${id.slice(-6)}`)

/** What the name of a stream adds to its title. That of a trace adds nothing. @param {string} name */
export const shortName = (name) => (/\/[\da-f]{32}$/.test(name) ? "" : withShortIds(name))

/** @param {number} value */
export const number = (value) => value.toLocaleString("en-US")

/** @param {number} value @param {string} noun */
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
  const value = bytes / 1024 ** power
  return `${value.toFixed(power > 0 && value < 100 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`
}

/** @param {number} ms */
export function duration(ms) {
  if (ms < 1000) return `${Math.round(ms)} ms`
  if (ms < 10_000) return `${(ms / 1000).toFixed(1)} s`
  if (ms < 60_000) return `${Math.floor(ms / 1000)} s`
  if (ms < 3_600_000) return `${Math.floor(ms / 60_000)} min`
  return ms < 172_800_000 ? `${Math.floor(ms / 3_600_000)} h` : `${Math.floor(ms / 86_400_000)} days`
}

/** How long something took, more exactly than `duration`. @param {number} ms */
export function lasted(ms) {
  const unit = ms < 3_600_000 ? 60_000 : 3_600_000
  return ms < 60_000 || ms >= 172_800_000
    ? duration(ms)
    : `${duration(ms)} ${Math.floor((ms % unit) / (unit / 60))} ${unit === 60_000 ? "s" : "min"}`
}

/** The text around the first of some texts, in any case: before it, itself, and after it. @param {string} text @param {string[]} wanted */
export function excerpt(text, wanted) {
  const found = patternOf(wanted)?.exec(text)
  if (!found) return undefined
  const [start, end] = [found.index, found.index + found[0].length]
  const parts = [(start > 50 ? "…" : "") + text.slice(Math.max(0, start - 50), start), found[0], cut(text.slice(end, end + 201), 200)]
  return parts.map((part) => visible(part.replace(/\s+/g, " ").toWellFormed()))
}

/** Finds any of some texts, in any case. @param {string[]} texts */
export const patternOf = (texts) =>
  texts.length > 0 ? new RegExp(texts.map((text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|"), "giu") : undefined

/** A text with the escapes of JSON decoded once. @param {string} text */
export const unescaped = (text) => text.replace(/\\(u[\da-fA-F]{4}|["\\/bfnrt])/g, (escape) => JSON.parse(`"${escape}"`))

/** @param {number} value @param {number} digits */
const pad = (value, digits = 2) => String(value).padStart(digits, "0")

/** The local time of day. @param {number | undefined} ms */
export function clock(ms) {
  if (ms === undefined) return ""
  const time = new Date(ms)
  return `${pad(time.getHours())}:${pad(time.getMinutes())}:${pad(time.getSeconds())}.${pad(time.getMilliseconds(), 3)}`
}

/** The local date and time. @param {number | undefined} ms */
export function dateTime(ms) {
  if (ms === undefined) return ""
  const time = new Date(ms)
  return `${time.getFullYear()}-${pad(time.getMonth() + 1)}-${pad(time.getDate())} ${clock(ms)}`
}

/** The local date and time without milliseconds. @param {number} ms */
export const toSecond = (ms) => dateTime(ms).slice(0, -4)

/**
 * Parses `10m` (ago), `14:32` or `14:32:05.120` (local, on the day of `day`), or a date with a time.
 * @param {string} text
 * @param {number} now
 * @param {number} day
 * @returns {number | undefined}
 */
export function parseTime(text, now, day) {
  const [, amount, unit = ""] = /^(\d+)\s*([smhd])$/.exec(text) ?? []
  if (amount) return Math.max(0, now - Number(amount) * (UNIT_MS[unit] ?? 0))
  const dated = /^\d\d?:/.test(text) ? `${dateTime(day).slice(0, 10)} ${text.replace(/^\d:/, "0$&")}` : text
  if (!/^\d{4}-\d\d-\d\d([ T]\d\d:\d\d.*)?$/.test(dated)) return undefined
  const ms = Date.parse(dated.length === 10 ? `${dated}T00:00` : dated.replace(" ", "T"))
  // Browsers take the 31st of February for a day of March.
  const date = dated.slice(0, 10)
  return Number.isNaN(ms) || !new Date(date).toISOString().startsWith(date) ? undefined : Math.max(0, ms)
}

/** Sixteen bytes on each line, with their position and their ASCII characters. @param {Uint8Array} bytes */
export function hexDump(bytes) {
  const lines = []
  for (let at = 0; at < bytes.length; at += 16) {
    const row = [...bytes.subarray(at, at + 16)]
    const digits = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ")
    const letters = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : ".")).join("")
    lines.push(`${at.toString(16).padStart(6, "0")}  ${digits.padEnd(47)}  ${letters}`)
  }
  return lines.join("\n")
}

/**
 * The first bytes of base64.
 * @param {string} text
 * @param {number} limit
 */
export function fromBase64(text, limit) {
  const decoded = atob(text.slice(0, Math.ceil(limit / 3) * 4)).slice(0, limit)
  const bytes = new Uint8Array(decoded.length)
  for (let at = 0; at < bytes.length; at++) bytes[at] = decoded.charCodeAt(at)
  return bytes
}

/** @param {Uint8Array} bytes */
export const toBase64 = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""))

/** @param {Uint8Array[]} chunks */
export function join(chunks) {
  const bytes = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0))
  let at = 0
  for (const chunk of chunks) {
    bytes.set(chunk, at)
    at += chunk.length
  }
  return bytes
}

/** The text in base64, if it is UTF-8 that begins without control characters. @param {string} base64 */
export function textIn(base64) {
  if (fromBase64(base64, 256).some((byte) => byte < 32 && ![9, 10, 13].includes(byte))) return undefined
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(fromBase64(base64, base64.length))
  } catch {
    return undefined
  }
}

/** One word for a POSIX shell. @param {string} text */
export const shellWord = (text) => (/^[\w./:-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`)
