// The records of a binary stream as `bytes=raw` sends them: each is a line, and then its bytes.

import { malformed } from "../transport/errors.js"
import { APPEND_BYTES_MAX } from "../write/encode.js"
import { recordOf } from "./events.js"
import type { RecordJson } from "./events.js"

export const RAW_RECORDS = "application/vnd.ursula.records"

const LINE_FEED = 0x0a
const LINE_LENGTH_MAX = 1024

/** Splits a body into records. */
export class RawRecords {
  readonly #decoder = new TextDecoder()
  #line = ""
  /** The record whose bytes arrive, and the part of them that is missing. */
  #record: RecordJson | undefined
  #missing = new Uint8Array()

  /** The records that end in this piece. */
  push(piece: Uint8Array): RecordJson[] {
    const records: RecordJson[] = []

    while (piece.length > 0) {
      piece = piece.subarray(this.#record ? this.#takeBytes(piece) : this.#takeLine(piece))

      if (this.#record && this.#missing.length === 0) {
        records.push(this.#record)
        this.#record = undefined
      }
    }
    return records
  }

  /** Returns how much of the piece it has used. */
  #takeLine(piece: Uint8Array): number {
    const end = piece.indexOf(LINE_FEED)
    const used = end < 0 ? piece.length : end + 1
    this.#line += this.#decoder.decode(piece.subarray(0, used))
    if (this.#line.length > LINE_LENGTH_MAX) throw malformed("a line that is too long")
    if (end < 0) return used

    const record = recordOf(this.#line)
    const { bytes = -1 } = record
    if (!(bytes >= 0 && bytes <= APPEND_BYTES_MAX)) throw malformed("a record without a valid size")

    record.data = this.#missing = new Uint8Array(bytes)
    this.#record = record
    this.#line = ""
    return used
  }

  #takeBytes(piece: Uint8Array): number {
    const own = piece.subarray(0, this.#missing.length)
    this.#missing.set(own)
    this.#missing = this.#missing.subarray(own.length)
    return own.length
  }
}
