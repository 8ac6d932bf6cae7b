// Arithmetic on offsets, for the bar and for bisecting. Other clients must treat offsets as opaque; the console may know their
// form, `<check><incarnation>_<bytes>`, because it is released with the server. The check changes at the fork point of a fork.

const DIGITS = 16
const CHECK_DIGITS = 12

/** @param {string} text */
export const isOffset = (text) => /^\d{16}_\d{16}$/.test(text)

/** The stored bytes before an offset. @param {string} offset */
export const bytesAt = (offset) => Number(offset.slice(DIGITS + 1))

/**
 * An offset after so many bytes that the server accepts. In a fork, the server can have another text for the same position, so
 * compare it only with `isBefore`.
 * @param {number} bytes
 * @param {string} other An offset of the stream at that position or later.
 */
export const offsetAt = (bytes, other) => other.slice(0, DIGITS + 1) + String(Math.floor(bytes)).padStart(DIGITS, "0")

/**
 * Whether two offsets can belong to one stream, or to a stream and its fork.
 * @param {string} a
 * @param {string} b
 */
export const areRelated = (a, b) => a.slice(CHECK_DIGITS, DIGITS) === b.slice(CHECK_DIGITS, DIGITS)

/** Compares positions in one stream, whatever their checks. @param {string} a @param {string} b */
export const isBefore = (a, b) => bytesAt(a) < bytesAt(b)

/** @param {string} a @param {string} b */
export const earlier = (a, b) => (a < b ? a : b)

/** @param {string} a @param {string} b */
export const later = (a, b) => (a > b ? a : b)
