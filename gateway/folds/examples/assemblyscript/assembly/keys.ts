// Numbers the keys of a state. Decoding a key and finding it in a `Map` costs more than the rest of an event, so a cache finds
// short keys by their bytes.
import { end, text } from "./json"

const KEY_BYTES_MAX: usize = 56
const SLOT_BYTES: usize = 64
const SLOT_BITS = 14
/** Each slot has the length of a key, its number, and its bytes as they are written in JSON. */
const slots = memory.data(<i32>SLOT_BYTES << SLOT_BITS, 8)
const numbers = new Map<string, i32>()

/** All keys, by their numbers. */
export const keys = new Array<string>()

/** The number of a key, which is a JSON value. A new key gets the next number. */
@inline export function numberOf(key: usize): i32 {
  const length = end(key) - key
  if (length > KEY_BYTES_MAX) return find(key)
  let hash: u64 = 0
  for (let at: usize = 0; at < length; at += 8) hash = (rotl(hash, 29) ^ word(key + at, length - at)) * 0x9e3779b97f4a7c15
  const slot = slots + <usize>(hash >> (64 - SLOT_BITS)) * SLOT_BYTES
  let difference = <u64>(load<usize>(slot) ^ length)
  for (let at: usize = 0; at < length; at += 8) difference |= word(key + at, length - at) ^ load<u64>(slot + at, 8)
  if (difference) {
    store<usize>(slot, length)
    store<i32>(slot, find(key), 4)
    for (let at: usize = 0; at < length; at += 8) store<u64>(slot + at, word(key + at, length - at), 8)
  }
  return load<i32>(slot, 4)
}

export function clearKeys(): void {
  memory.fill(slots, 0, SLOT_BYTES << SLOT_BITS)
  numbers.clear()
  keys.length = 0
}

function find(key: usize): i32 {
  const name = text(key)
  if (!numbers.has(name)) numbers.set(name, keys.push(name) - 1)
  return numbers.get(name)
}

/** Up to eight bytes as a number. */
@inline function word(at: usize, length: usize): u64 {
  return load<u64>(at) << (64 - 8 * min(length, 8))
}
