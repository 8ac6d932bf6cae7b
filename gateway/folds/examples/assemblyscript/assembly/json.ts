// Reads JSON where it lies in memory. A value is the position of its first byte, and 0 is none. The server sends valid JSON
// only, so nothing here checks it. Calls are slow in an interpreter, so functions for each event are inlined.

/** The object in which `get` found a member last, and the value of this member. The next search begins there. */
let object: usize = 0
let found: usize = 0

/** The first element of an array, or the first name of an object. */
export function first(value: usize): usize {
  object = 0
  const at = skip(value + 1)
  const byte = load<u8>(at)
  return byte == 0x5d || byte == 0x7d ? 0 : at
}

/** The element after another one, or the name after the value of another one. */
@inline export function next(value: usize): usize {
  const at = skip(end(value))
  return load<u8>(at) == 0x2c ? skip(at + 1) : 0
}

/** The value of a name. */
@inline export function valueOf(name: usize): usize {
  return skip(skip(endOfString(name + 1)) + 1)
}

@inline export function isObject(value: usize): bool {
  return load<u8>(value) == 0x7b
}

/** The value of a member of an object. Members that are asked for in their order are found fastest. */
@inline export function get(value: usize, member: string): usize {
  if (!isObject(value)) return 0
  const known = value == object ? found : 0
  const characters = changetype<usize>(member)
  const later = known ? search(value, next(known), characters, member.length) : 0
  return later || search(value, first(value), characters, member.length)
}

@inline function search(value: usize, name: usize, characters: usize, length: usize): usize {
  for (; name; name = next(found)) {
    found = valueOf(name)
    if (equals(name, characters, length)) {
      object = value
      return found
    }
  }
  return 0
}

/** An integer; the digits before the point of another number. */
@inline export function integer(value: usize): i64 {
  const isNegative = load<u8>(value) == 0x2d
  let result: i64 = 0
  for (let at = isNegative ? value + 1 : value; load<u8>(at) - 0x30 < 10; at++) result = result * 10 + (load<u8>(at) - 0x30)
  return isNegative ? -result : result
}

/** What a string contains, or another value as it is written. */
export function text(value: usize): string {
  if (load<u8>(value) != 0x22) return String.UTF8.decodeUnsafe(value, end(value) - value)
  const raw = String.UTF8.decodeUnsafe(value + 1, end(value) - value - 2)
  if (raw.indexOf("\\") < 0) return raw
  let result = ""
  for (let i = 0; i < raw.length; i++) {
    if (raw.charCodeAt(i) != 0x5c) {
      result += raw.charAt(i)
      continue
    }
    const escape = raw.charAt(++i)
    const index = "nrtbf".indexOf(escape)
    if (index >= 0) result += "\n\r\t\b\f".charAt(index)
    else if (escape == "u") result += String.fromCharCode(<i32>parseInt(raw.substr(i + 1, 4), 16))
    else result += escape
    if (escape == "u") i += 4
  }
  return result
}

/** A text as JSON. */
export function quote(text: string): string {
  let result = '"'
  let copied = 0
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i)
    if (code >= 0x20 && code != 0x22 && code != 0x5c) continue
    result += text.substring(copied, i) + "\\u" + code.toString(16).padStart(4, "0")
    copied = i + 1
  }
  return result + text.substring(copied) + '"'
}

/** Whether a name consists of these characters of a string. Positions cost less than strings, which the garbage collector tracks. */
@inline function equals(name: usize, characters: usize, length: usize): bool {
  let i: usize = 0
  while (i < length && load<u8>(name + i, 1) == load<u16>(characters + 2 * i)) i++
  return i == length && load<u8>(name + i, 1) == 0x22
}

@inline function skip(at: usize): usize {
  while (load<u8>(at) <= 0x20) at++
  return at
}

/** The position after a value. */
export function end(value: usize): usize {
  let at = value
  let depth = 0
  if (value == object) {
    object = 0
    at = end(found)
    depth = 1
  }
  do {
    const byte = load<u8>(at++)
    if (byte == 0x22) {
      at = endOfString(at)
    } else if (byte == 0x7b || byte == 0x5b) {
      depth++
    } else if (byte == 0x7d || byte == 0x5d) {
      depth--
    } else if (depth == 0) {
      // A number or a word.
      while (load<u8>(at) > 0x20 && load<u8>(at) != 0x2c && load<u8>(at) != 0x7d && load<u8>(at) != 0x5d) at++
    }
  } while (depth)
  return at
}

/** The position after the string whose content begins here. Looks for a quote or a backslash in eight bytes at a time. */
@inline function endOfString(at: usize): usize {
  while (true) {
    const bytes = load<u64>(at)
    // The subtraction sets the highest bit of the first byte that is zero.
    const zeros = ((bytes ^ 0x2222222222222222) - 0x0101010101010101) | ((bytes ^ 0x5c5c5c5c5c5c5c5c) - 0x0101010101010101)
    const hits = zeros & ~bytes & 0x8080808080808080
    at += <usize>(ctz(hits) >> 3)
    if (!hits) continue
    if (load<u8>(at) == 0x22) break
    at += 2
  }
  return at + 1
}
