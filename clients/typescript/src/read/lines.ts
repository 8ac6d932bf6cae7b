// Lines of text that arrive in pieces.

import { malformed } from "../transport/errors.js"

/** The longest line, in characters. One message has at most 16 MiB. */
const LENGTH_MAX = 128 << 20

/** Splits a body of NDJSON into lines. */
export class Lines {
  #decoder = new TextDecoder()
  #rest = ""

  /** The lines that end in this piece. */
  push(bytes: Uint8Array): string[] {
    // Long lines arrive in many pieces, which are searched only once.
    const lines = this.#decoder.decode(bytes, { stream: true }).split("\n")
    lines[0] = this.#rest + lines[0]
    this.#rest = lines.pop()!
    if (this.#rest.length > LENGTH_MAX) throw malformed("a line that is too long")
    return lines
  }
}
