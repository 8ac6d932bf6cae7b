// The interface between the state and the server. There is usually nothing to change here.
import { first, next } from "./json"
import * as state from "./state"

let bytes = new ArrayBuffer(0)
let reason = ""

/** Makes room for a page or a state, which `fold` and `load` release. */
export function alloc(length: i32): usize {
  // Texts are read eight bytes at a time, also at the end.
  return heap.alloc(length + 8)
}

/** Folds a page: a JSON array of events. */
export function fold(page: usize, _length: i32): i32 {
  let failure: string | null = null
  for (let event = first(page); event && !failure; event = next(event)) failure = state.add(event)
  heap.free(page)
  if (!failure) return 0
  reason = failure
  return 1
}

export function save(): u64 {
  return put(state.save())
}

export function load(saved: usize, _length: i32): i32 {
  const failure = state.load(saved)
  heap.free(saved)
  if (!failure) return 0
  reason = failure
  return 1
}

/** Why `fold` or `load` did not return 0. */
export function error(): u64 {
  return put(reason)
}

/** A text for the server: the position in the upper half, and the length in the lower half. */
function put(text: string): u64 {
  bytes = String.UTF8.encode(text)
  return ((changetype<usize>(bytes) as u64) << 32) | bytes.byteLength
}
