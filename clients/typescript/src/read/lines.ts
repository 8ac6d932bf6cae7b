// Lines of text that arrive in pieces.

import { malformed } from "../transport/errors.js"

/** The longest line, in characters. One message has at most 16 MiB. */
const LENGTH_MAX = 128 << 20

/** Splits a body into lines. Each of LF, CRLF and CR ends a line. */
export class Lines {
  #decoder = new TextDecoder()
  #rest = ""
  #endedInCr = false

  /** The lines that end in this piece. */
  push(bytes: Uint8Array): string[] {
    let text = this.#decoder.decode(bytes, { stream: true })
    if (!text) return []
    if (this.#endedInCr && text.startsWith("\n")) text = text.slice(1)
    this.#endedInCr = text.endsWith("\r")

    // Long lines arrive in many pieces, which are searched only once. A pattern is ten times slower than a character.
    const lines = text.split(text.includes("\r") ? /\r\n?|\n/ : "\n")
    lines[0] = this.#rest + lines[0]
    this.#rest = lines.pop()!
    if (this.#rest.length > LENGTH_MAX) throw malformed("a line that is too long")
    return lines
  }
}
