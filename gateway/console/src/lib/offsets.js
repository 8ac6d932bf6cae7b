// Arithmetic on offsets, for the bar and for bisecting. Other clients must treat offsets as opaque; the console may know their
// form, `<incarnation>_<bytes>`, because it is released with the server.

const DIGITS = 16

/** @param {string} text */
export const isOffset = (text) => /^\d{16}_\d{16}$/.test(text)

/** The stored bytes before an offset. @param {string} offset */
export const bytesAt = (offset) => Number(offset.slice(DIGITS + 1))

/**
 * The offset after so many bytes, in the stream of another offset.
 * @param {number} bytes
 * @param {string} other
 */
export const offsetAt = (bytes, other) => other.slice(0, DIGITS + 1) + String(Math.floor(bytes)).padStart(DIGITS, "0")

/**
 * Whether two offsets can belong to one stream, or to a stream and its fork.
 * @param {string} a
 * @param {string} b
 */
export const areRelated = (a, b) => a.slice(0, DIGITS) === b.slice(0, DIGITS)

/** @param {string} a @param {string} b */
export const earlier = (a, b) => (a < b ? a : b)

/** @param {string} a @param {string} b */
export const later = (a, b) => (a > b ? a : b)
