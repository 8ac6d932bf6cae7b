// What the entries of a transcript add up to. No I/O.

import { outcome, sum, textOf, title } from "../runs.js"
import type { Status } from "../runs.js"
import type { Entry, FoldSummary, SessionKey, Summary } from "./sdk.js"

const TOKENS = ["input_tokens", "cache_creation_input_tokens", "cache_read_input_tokens", "output_tokens"]

export class Digest {
  readonly uuids = new Set<string>()
  title = ""
  status: Status | undefined
  /** The `uuid` of the last prompt, or else of the first entry that made the status `running`. */
  run = ""
  summary: Summary | undefined
  /** Whether more entries must come. A text without a stop reason can be the last answer. */
  #needsMore = false
  #model = ""
  /** By the id of an answer, each of whose blocks is an entry that repeats them. */
  readonly #tokens = new Map<unknown, number>()
  #error: string | undefined
  #times = [Infinity, -Infinity]

  constructor(
    readonly key: SessionKey,
    readonly fold: FoldSummary,
  ) {}

  add(entry: Entry): void {
    const uuid = uuidOf(entry)
    if (uuid) this.uuids.add(uuid)
    if (isMessage(entry)) this.#count(entry)
    // Some versions of the SDK write the entries of subagents into their session.
    if (this.key.subpath !== undefined || !entry.isSidechain) {
      const status = statusAfter(entry)
      this.title ||= title(promptOf(entry))
      if (status) [this.status, this.#error] = [status, status === "failed" ? textOf(field(entry.message, "content")) : undefined]
      if (status === "running" && (entry.type === "user" || !this.run)) this.run = uuidOf(entry)
      if (this.status === "running" && endsTurn(entry)) this.status = this.#needsMore ? "stopped" : "done"
      this.#needsMore = this.status === "running" && (needsMore(entry) ?? this.#needsMore)
    }
    if (this.key.subpath === undefined) this.summary = this.fold(this.summary, this.key, [entry])
  }

  #count({ message, timestamp }: Entry): void {
    const [id, usage, model] = ["id", "usage", "model"].map((name) => field(message, name))
    if (isObject(usage)) this.#tokens.set(id ?? this.#tokens.size, sum(TOKENS.map((kind) => usage[kind])))
    // The SDK's own messages have the model `<synthetic>`.
    if (typeof model === "string" && !model.startsWith("<")) this.#model = model
    const time = Date.parse(String(timestamp))
    if (time) this.#times = [Math.min(this.#times[0]!, time), Math.max(this.#times[1]!, time)]
  }

  /** The attributes that follow from the entries. */
  outcome(): Record<string, string | number | null> {
    const [{ status }, durationMs] = [this, this.#times[1]! - this.#times[0]!]
    const known = { ...(status && { status }), ...(durationMs > 0 && { duration_ms: durationMs }) }
    return { ...known, ...outcome(this.#model, sum([...this.#tokens.values()]), this.#error) }
  }

  /** The entries without a `uuid`, and the first with each new one. */
  unseen(entries: Entry[]): Entry[] {
    const seen = new Set<string>()
    return entries.filter((entry) => {
      const uuid = uuidOf(entry)
      return !uuid || (!this.uuids.has(uuid) && !seen.has(uuid) && seen.add(uuid))
    })
  }
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value)
}

export function isMessage({ type }: Entry): boolean {
  return type === "user" || type === "assistant"
}

function uuidOf({ uuid }: Entry): string {
  return typeof uuid === "string" ? uuid : ""
}

function field(outer: unknown, inner: string): unknown {
  return isObject(outer) ? outer[inner] : undefined
}

function userText(entry: Entry): string {
  return entry.type === "user" && !entry.isMeta && !entry.isCompactSummary ? textOf(field(entry.message, "content")) : ""
}

/** The text that a user has sent to the model. The SDK also writes commands and notes as messages of the user. */
function promptOf(entry: Entry): string {
  const text = userText(entry)
  return /^(<command-|<local-command-|\[Request interrupted)/.test(text) ? "" : text
}

/** Whether the agent must write more after this entry. Nothing if the entry does not tell. */
function needsMore(entry: Entry): boolean | undefined {
  // The SDK can write the text of the last answer without its stop reason.
  if (entry.type === "assistant") return hasBlock(entry, ["tool_use", "thinking"])
  if (promptOf(entry) || hasBlock(entry, ["tool_result"])) return true
  return undefined
}

/** The SDK's program writes its costs when it exits. */
function endsTurn(entry: Entry): boolean {
  return entry.type === "cost-state" || field(entry.attachment, "type") === "hook_stopped_continuation"
}

function hasBlock({ message }: Entry, types: unknown[]): boolean {
  const content = field(message, "content")
  return Array.isArray(content) && content.some((block) => types.includes(field(block, "type")))
}

/** Nothing if the entry does not tell. */
function statusAfter(entry: Entry): Status | undefined {
  if (entry.type === "assistant") {
    if (entry.isApiErrorMessage) return "failed"
    return ["end_turn", "stop_sequence", "refusal"].includes(String(field(entry.message, "stop_reason"))) ? "done" : "running"
  }
  if (userText(entry).startsWith("[Request interrupted") || field(entry.attachment, "type") === "max_turns_reached") return "stopped"
  return promptOf(entry) ? "running" : undefined
}
