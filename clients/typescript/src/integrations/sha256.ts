// SHA-256 (FIPS 180-4) for names. `crypto.subtle` is asynchronous, and pages without TLS do not have it.

/** The first 32 bits of the fractions of a root of the first primes. */
function constants(count: number, root: (n: number) => number): number[] {
  const primes: number[] = []
  for (let n = 2; primes.length < count; n++) if (primes.every((prime) => n % prime !== 0)) primes.push(n)
  return primes.map((prime) => ((root(prime) % 1) * 2 ** 32) | 0)
}

const rotate = (word: number, bits: number) => (word >>> bits) | (word << (32 - bits))

/** The digest in hexadecimal. */
export function sha256(bytes: Uint8Array): string {
  const padded = new Uint8Array(Math.ceil((bytes.length + 9) / 64) * 64)
  padded.set(bytes)
  padded[bytes.length] = 0x80
  const view = new DataView(padded.buffer)
  view.setBigUint64(padded.length - 8, BigInt(bytes.length) * 8n)
  const rounds = constants(64, Math.cbrt)
  let hash = constants(8, Math.sqrt)
  for (let block = 0; block < padded.length; block += 64) {
    const words = Array.from({ length: 16 }, (_, n) => view.getInt32(block + 4 * n))
    for (let n = 16; n < 64; n++) {
      const [x, y] = [words[n - 15]!, words[n - 2]!]
      const mixed = (rotate(x, 7) ^ rotate(x, 18) ^ (x >>> 3)) + (rotate(y, 17) ^ rotate(y, 19) ^ (y >>> 10))
      words.push((words[n - 16]! + words[n - 7]! + mixed) | 0)
    }
    const state = rounds.reduce(([a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0], round, n) => {
      const first = h + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + ((e & f) ^ (~e & g)) + round + words[n]!
      const second = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + ((a & b) ^ (a & c) ^ (b & c))
      return [(first + second) | 0, a, b, c, (d + first) | 0, e, f, g]
    }, hash)
    hash = hash.map((word, n) => (word + state[n]!) | 0)
  }
  return hash.map((word) => (word >>> 0).toString(16).padStart(8, "0")).join("")
}
