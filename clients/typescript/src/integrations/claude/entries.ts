// What one entry of a transcript means. No I/O. clients/testing/vectors/run_claude.json tests the rules, which Python shares.

import { textOf } from "../runs.js"
import type { Status } from "../runs.js"
import type { Entry } from "./sdk.js"

/** The SDK imports old sessions through the same call as live ones, so only the age of a message tells them apart. */
const LIVE_AGE_MS_MAX = 300_000
const INTERRUPT = "[Request interrupted"
/** How the SDK's program begins a message about something that it has done without the model. */
const LOCAL = /^(<command-|<local-command-|<bash-|<user-memory-input>|\[Request interrupted)/
/** The start of a note, which is an element that the program adds to a user's text, such as `<ide_selection>`. */
const NOTE = /(?:^|\n)[ \t]*<(ide_[a-z_]+|tick|goal|[a-z]+-[a-z-]+)(?: [^<>]*)?>/

/** What the user has typed. */
export function questionOf(entry: Entry): string {
  const texts = userTexts(entry).filter((text) => !text.startsWith(INTERRUPT))
  return hasResult(entry) ? "" : texts.map(withoutNotes).join(" ").trim()
}

/** A note begins a line, or follows another note. From an element without an end, all is the user's text. */
function withoutNotes(text: string): string {
  let kept = ""
  for (let note = NOTE.exec(text); note; note = NOTE.exec(text)) {
    const endTag = `</${note[1]}>`
    const end = text.indexOf(endTag, note.index + note[0].length)
    if (end < 0) break

    kept += `${text.slice(0, note.index)} `
    text = text.slice(end + endTag.length)
  }
  return kept + text
}

/** Whether this message goes to the model. A note can do so too, such as the notification of a task. */
export function beginsTurn(entry: Entry): boolean {
  const isForModel = userTexts(entry).some((text) => text && !LOCAL.test(text))
  return !hasResult(entry) && (isForModel || questionOf(entry) !== "")
}

/** The SDK's program writes its costs when it exits. */
export function endsTurn(entry: Entry): boolean {
  return entry.type === "cost-state" || field(entry.attachment, "type") === "hook_stopped_continuation"
}

/** Nothing if the entry does not tell. */
export function statusAfter(entry: Entry): Status | undefined {
  if (entry.type === "assistant") {
    if (entry.isApiErrorMessage) return "failed"
    return ["end_turn", "stop_sequence", "refusal"].includes(String(field(entry.message, "stop_reason"))) ? "done" : "running"
  }
  if (beginsTurn(entry)) return "running"

  const isInterrupt = userTexts(entry).some((text) => text.startsWith(INTERRUPT))
  return isInterrupt || field(entry.attachment, "type") === "max_turns_reached" ? "stopped" : undefined
}

/** Whether the entry shows an agent at work, which a new title or a command does not. */
export function isMessage(entry: Entry): boolean {
  return statusAfter(entry) !== undefined || hasResult(entry)
}

/** The same for an agent that is at work now. */
export function isLive(entry: Entry): boolean {
  const isOld = Date.now() - Date.parse(String(entry.timestamp)) > LIVE_AGE_MS_MAX
  return !isOld && isMessage(entry)
}

/** Whether the agent must write more after this message. The SDK can write the text of the last answer without its stop reason. */
export function needsMore(message: Entry): boolean {
  return message.type !== "assistant" || hasBlock(message, ["tool_use", "thinking", "redacted_thinking"])
}

export function uuidOf({ uuid }: Entry): string {
  return typeof uuid === "string" ? uuid : ""
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value)
}

export function field(outer: unknown, inner: string): unknown {
  return isObject(outer) ? outer[inner] : undefined
}

function userTexts(entry: Entry): string[] {
  if (entry.type !== "user" || entry.isMeta || entry.isCompactSummary) return []

  const blocks = [field(entry.message, "content")].flat()
  return blocks.map((block) => textOf([block]).trim())
}

function hasResult(entry: Entry): boolean {
  return hasBlock(entry, ["tool_result"])
}

function hasBlock({ message }: Entry, types: unknown[]): boolean {
  const content = field(message, "content")
  return Array.isArray(content) && content.some((block) => types.includes(field(block, "type")))
}
