// What the entries of a transcript add up to. No I/O.

import { outcome, sum, textOf, title } from "../runs.js"
import type { Status } from "../runs.js"
import { beginsTurn, endsTurn, field, isMessage, isObject, needsMore, questionOf, statusAfter, uuidOf } from "./entries.js"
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
    if (entry.type === "user" || entry.type === "assistant") this.#count(entry)
    // Some versions of the SDK write the entries of subagents into their session.
    if (this.key.subpath !== undefined || !entry.isSidechain) this.#followTurn(entry)
    if (this.key.subpath === undefined) this.summary = this.fold(this.summary, this.key, [entry])
  }

  #followTurn(entry: Entry): void {
    this.title ||= title(questionOf(entry))
    if (isMessage(entry)) this.#needsMore = needsMore(entry)
    if (endsTurn(entry)) this.status = this.finalStatus

    const status = statusAfter(entry)
    if (!status) return

    this.status = status
    this.#error = status === "failed" ? textOf(field(entry.message, "content")) : undefined
    if (beginsTurn(entry) || (status === "running" && !this.run)) this.run = uuidOf(entry)
  }

  /** The status if no entry follows. */
  get finalStatus(): Status | undefined {
    if (this.status !== "running") return this.status
    return this.#needsMore ? "stopped" : "done"
  }

  #count({ message, timestamp }: Entry): void {
    const [id, usage, model] = ["id", "usage", "model"].map((name) => field(message, name))
    if (isObject(usage)) this.#tokens.set(id ?? this.#tokens.size, sum(TOKENS.map((kind) => usage[kind])))
    // The SDK's own messages have the model `<synthetic>`.
    if (typeof model === "string" && !model.startsWith("<")) this.#model = model
    const time = Date.parse(String(timestamp))
    if (time) this.#times = [Math.min(this.#times[0]!, time), Math.max(this.#times[1]!, time)]
  }

  /** The attributes that follow from the entries, beside the status. */
  outcome(): Record<string, string | number | null> {
    const durationMs = this.#times[1]! - this.#times[0]!
    return { ...(durationMs > 0 && { duration_ms: durationMs }), ...outcome(this.#model, sum([...this.#tokens.values()]), this.#error) }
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
