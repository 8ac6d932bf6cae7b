// SHA-256 for names. `crypto.subtle` is asynchronous, and pages without TLS do not have it.

import { sha256 as digest } from "@noble/hashes/sha2.js"
import { bytesToHex } from "@noble/hashes/utils.js"

/** The digest in hexadecimal. */
export function sha256(bytes: Uint8Array): string {
  return bytesToHex(digest(bytes))
}
