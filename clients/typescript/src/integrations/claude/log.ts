// The conditional log of one transcript. It stores each `uuid` once, whichever process has the entry.

import type { Event } from "../../read/events.js"
import type { Stream } from "../../stream.js"
import { isOneOf } from "../../transport/errors.js"
import { START } from "../../transport/position.js"
import type { StoredAttributes } from "../../write/attributes.js"
import { ConditionalLog, MISSING, STALE_OFFSET } from "../log.js"
import type { Doubt } from "../log.js"
import { split } from "../parts.js"
import type { Part } from "../parts.js"
import { Digest } from "./digest.js"
import { isObject } from "./entries.js"
import type { Entry, FoldSummary, SessionKey } from "./sdk.js"

/** The type of the parts of an entry that exceeds an append. The store for Python has the same format. */
const PART = "ursula-part"

/** The entries of one append. */
export interface Batch {
  entries: Entry[]
  /** An earlier attempt to store them. */
  doubt?: Doubt<Entry>
}

/** A record adds the entry that it is or completes. */
export class Log extends ConditionalLog<Entry, unknown, Entry | undefined> {
  digest: Digest
  /** Whether entries before the first known one were trimmed. */
  isPartial = false
  /** The attributes of the stream, as the store has last seen them. */
  labelled: StoredAttributes | undefined

  constructor(stream: Stream<Entry, unknown>, key: SessionKey, fold: FoldSummary) {
    super(stream)
    this.digest = new Digest(key, fold)
  }

  reset(): void {
    this.next = "start"
    this.joiner.drop()
    this.digest = new Digest(this.digest.key, this.digest.fold)
    this.isPartial = false
    this.labelled = undefined
  }

  /** Stores the entries that the stream lacks, and returns them. */
  async store(batch: Batch): Promise<Entry[]> {
    const onDoubt = (doubt: Doubt<Entry>) => void (batch.doubt = doubt)
    let isCurrent = false

    for (;;) {
      if (batch.doubt && (await this.isStored(batch.doubt))) {
        await this.catchUp()
        return batch.entries
      }

      const entries = this.digest.unseen(batch.entries)
      if (entries.length > 0) {
        if (await this.tryAppend(entries, { onDoubt })) return entries
      } else {
        if (isCurrent) return []
        // A deletion by another process would make the entries new.
        await this.catchUp()
      }

      await this.yield()
      isCurrent = true
    }
  }

  /** @param entries gets what is read: what follows the copy, or all of a stream that was trimmed or replaced */
  override async catchUp(signal?: AbortSignal, entries?: Entry[]): Promise<void> {
    try {
      await this.readOn(signal, (_, entry) => entry !== undefined && entries?.push(entry))
      if (this.next !== "start") return

      // A stream that was trimmed completely has no event that tells its tail.
      const { earliest } = await this.stream.info({ signal })
      this.next = earliest ?? "start"
      this.isPartial = (earliest ?? START) !== START
    } catch (error) {
      if (!isOneOf(error, [...MISSING, ...STALE_OFFSET])) throw error

      this.reset()
      entries?.splice(0)
      if (STALE_OFFSET.includes(error.code)) await this.catchUp(signal, entries)
    }
  }

  override take(event: Event<Entry, unknown>): Promise<Entry | undefined> {
    if (event.kind === "data" && event.afterTrim) this.isPartial = true
    return super.take(event)
  }

  protected override apply(record: Entry): Entry | undefined {
    let entry: Entry | undefined = record
    if (record?.type === PART) entry = this.joiner.add(record as Entry & Part)?.value as Entry | undefined
    else this.joiner.drop()

    if (isObject(entry)) this.digest.add(entry)
    return entry
  }

  protected override split(entries: Entry[]): Entry[][] | undefined {
    return entries.length === 1 ? split("an entry", entries[0]).map((part) => [{ type: PART, ...part }]) : undefined
  }
}
