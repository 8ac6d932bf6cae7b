// Positions in a stream: an offset, or a time.

/**
 * Where a read begins or ends:
 * - an offset that the server returned, `"start"` or `"now"`
 * - a time: a `Date`, text like `"2026-12-22T08:19:28Z"`, or `"14:32"` for the last time when a clock here showed that
 * - an event: a read begins after it, or ends before it
 */
export type Position = string | Date | { offset: string; next: string }

/** A position as the server takes it. */
export type Place = { offset: string } | { at: number }

/** The start of every stream. */
export const START = "0000000000000000_0000000000000000"

/** An offset begins with the check of the stream that stored the bytes before it. A fork has another one after its fork point. */
const CHECK = /^\d{12}(?=\d{4}_)/

/** The offset with zeros for its check. */
function withoutCheck(offset: string): string {
  return offset.replace(CHECK, START.slice(0, 12))
}

/** Where a read from `position` begins. */
export function begin(position: Position): Place {
  return place(isEvent(position, "next") ? position.next : position)
}

/** Where a read up to `position` ends. */
export function end(position: Position): Place {
  return place(isEvent(position, "offset") ? position.offset : position)
}

/** Whether a position is an event with this field. Programs in JavaScript can pass anything. */
export function isEvent<Field extends string>(position: unknown, field: Field): position is Record<Field, string> {
  return field in Object(position)
}

/** @throws TypeError for another type, and RangeError for a text that is neither an offset nor a time */
export function place(position: string | Date, now: number = Date.now()): Place {
  const type = Object.prototype.toString.call(position)
  if (typeof position !== "string" && type !== "[object Date]") {
    const given = Object(position) === position ? type : String(position)
    throw new TypeError(`a position is an offset, "start", "now", an event, or a time such as a Date or "14:32", not ${given}`)
  }

  if (position === "start") return { offset: "-1" }
  // Offsets never contain a colon, times always do.
  if (typeof position === "string" && position && !position.includes(":")) return { offset: position }

  const at = typeof position === "string" ? (clock(position, now) ?? Date.parse(position)) : position.getTime()
  if (Number.isNaN(at)) throw new RangeError(`${JSON.stringify(String(position))} is neither an offset nor a time`)
  return { at }
}

/** The last time when a clock showed `text`, if that is a time of day. */
function clock(text: string, now: number): number | undefined {
  const [, hours, minutes, seconds = "0"] = /^(\d\d):(\d\d)(?::(\d\d))?$/.exec(text) ?? []
  if (!hours) return undefined
  if (Number(hours) > 23 || Number(minutes) > 59 || Number(seconds) > 59) return NaN

  const today = new Date(now)
  const on = (day: number) => new Date(today.getFullYear(), today.getMonth(), day, +hours, Number(minutes), +seconds).getTime()
  const time = on(today.getDate())
  return time <= now ? time : on(today.getDate() - 1)
}

/** The text of a place, to continue there. */
export function text(place: Place): string | Date {
  return "at" in place ? new Date(place.at) : place.offset
}

/** A place as a part of a query. */
export function query(place: Place): string {
  return "at" in place ? `at=${place.at}` : `offset=${encodeURIComponent(place.offset)}`
}

/** After a restore, and in a new stream of the same name, offsets have another number. Their order says nothing then. */
export function isComparable(until: Place, offset: string, ignoresChecks = true): boolean {
  if ("at" in until || until.offset === START || offset === START) return true
  // This is called for each message, and most have the check and the number of the end.
  if (offset.startsWith(until.offset.slice(0, START.indexOf("_") + 1))) return true

  const [own, other] = [until.offset, offset].map((text) => /^(.*?)_/.exec(ignoresChecks ? withoutCheck(text) : text)?.[1])
  return own === undefined || other === undefined || own === other
}
