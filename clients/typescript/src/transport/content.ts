// The headers and bodies of requests and responses: media types, sizes and base64. Sends nothing.

import { UrsulaError } from "./errors.js"

export const JSON_TYPE = "application/json"

export function isJson(type: string): boolean {
  return /^application\/json\b/i.test(type)
}

export function isText(type: string): boolean {
  return /^text\//i.test(type)
}

/** The size on the wire, where text is UTF-8. */
export function byteLength(content: string | Uint8Array): number {
  if (typeof content !== "string" || !/[\x80-\uffff]/.test(content)) return content.length
  let bytes = 0
  for (let at = 0; at < content.length; at += 1) {
    const point = content.codePointAt(at)!
    bytes += point < 0x80 ? 1 : point < 0x800 ? 2 : point < 0x10000 ? 3 : 4
    if (point >= 0x10000) at += 1
  }
  return bytes
}

export function fromBase64(text: string): Uint8Array {
  const binary = atob(text)
  const bytes = new Uint8Array(binary.length)
  for (let n = 0; n < binary.length; n += 1) bytes[n] = binary.charCodeAt(n)
  return bytes
}

export function toBase64(bytes: Uint8Array): string {
  const parts: string[] = []
  // The arguments of a call are limited.
  for (let n = 0; n < bytes.length; n += 8192) parts.push(String.fromCharCode(...bytes.subarray(n, n + 8192)))
  return btoa(parts.join(""))
}

/** Headers without those that have no value. */
export function defined(headers: Record<string, string | number | boolean | undefined>): Record<string, string> {
  const given = Object.entries(headers).filter(([, value]) => value !== undefined)
  return Object.fromEntries(given.map(([name, value]) => [name, String(value)]))
}

/** `fetch` reports an invalid header like a lost connection, which would be retried. */
export function headersOf(headers: Record<string, string> = {}): Headers {
  for (const [name, value] of Object.entries(headers)) {
    if (/[\0\r\n\u0100-\uffff]/.test(value.trim())) {
      throw new UrsulaError("invalid_header", `${JSON.stringify(value)} cannot be sent as ${name}: use ASCII on one line`)
    }
  }
  return new Headers(headers)
}
