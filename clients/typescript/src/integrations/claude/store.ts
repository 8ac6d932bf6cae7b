// The methods that the SDK calls, the names of streams, and the limits of memory.

import type { Ursula } from "../../client.js"
import { folders } from "../../read/lists.js"
import type { StreamDetails } from "../../read/lists.js"
import { UrsulaError, isOneOf } from "../../transport/errors.js"
import { acknowledge, release, report } from "../../write/unstored.js"
import { defaultsOf } from "../labels.js"
import { MISSING } from "../log.js"
import { clientOf, idOf, idText, segment, streamOf } from "../runs.js"
import type { Client } from "../runs.js"
import { Log } from "./log.js"
import { loadFold } from "./sdk.js"
import type { Entry, FoldSummary, SessionKey, Summary } from "./sdk.js"
import { summaryOf } from "./summaries.js"
import { Transcript, jsonOf } from "./transcript.js"

/** What all backlogs may hold after a failure, in characters. */
const BACKLOG_LENGTH_MAX = 64 << 20
/** What is remembered of transcripts that are not in use. The next append to a forgotten one reads its stream. */
const IDLE_TRANSCRIPTS_MAX = 256
const IDLE_UUIDS_MAX = 200_000
const SUMMARIES_IN_FLIGHT_MAX = 8
const FRAMEWORK = "claude-agent-sdk"

export interface SessionStoreOptions {
  /** What the names of the streams begin with, `claude/` by default. */
  prefix?: string
  /** Attributes that each append adds to its stream where they are missing. */
  attributes?: Record<string, unknown>
  /** Loads a trimmed session without its beginning, instead of failing with `offset_gone`. */
  partial?: boolean
}

/**
 * Stores each transcript of the Claude Agent SDK in a stream.
 *
 * The SDK does not throw the errors of `append`. The store logs them and keeps the entries; `flush` stores them or throws.
 */
export class UrsulaSessionStore {
  readonly #client: Ursula
  readonly #prefix: string
  readonly #attributes: object
  readonly #isPartial: boolean
  /** By the name of the stream, the least recently used first. */
  readonly #transcripts = new Map<string, Transcript>()
  /** The transcripts whose backlog was dropped since the last `flush`, and the latest error. */
  readonly #dropped = new Set<Transcript>()
  #loss: UrsulaError | undefined

  /** @param client the URL of a server or of a bucket, or a client */
  constructor(client: Client, options: SessionStoreOptions = {}) {
    this.#client = clientOf(client)
    this.#prefix = options.prefix ?? "claude/"
    this.#attributes = { ...options.attributes }
    this.#isPartial = options.partial ?? false
  }

  /** Resolves when the entries are stored, except those with a `uuid` that the transcript has. */
  async append(key: SessionKey, entries: Entry[]): Promise<void> {
    if (entries.length === 0) return
    const transcript = this.#transcript(key, await loadFold())
    const isNew = transcript.enqueue(entries)
    await transcript.exclusively(() =>
      transcript.drain().catch((error) => {
        if (transcript.backlog.length === 0) throw error
        transcript.failedBatch = jsonOf(entries)
        const { count } = transcript.unreported()
        const waiting = `${count} entries of ${transcript.stream.name} are not stored, and wait for the next append or flush()`
        if (isNew) console.error(`ursula: ${waiting}: ${error}`)
        this.#limitBacklog(transcript)
        throw error
      }),
    )
  }

  /** All entries, or `null` if there are none. */
  async load(key: SessionKey): Promise<Entry[] | null> {
    const transcript = this.#transcript(key, await loadFold())
    return transcript.exclusively(() => transcript.load(this.#isPartial))
  }

  /** The sessions of a project, each with the server's time of its last append. */
  async listSessions(projectKey: string): Promise<{ sessionId: string; mtime: number }[]> {
    const children = await this.#children(this.#folder(projectKey))
    return children.map(([sessionId, details]) => ({ sessionId, mtime: mtimeOf(details) }))
  }

  /** The same with the SDK's summary of each. */
  async listSessionSummaries(projectKey: string): Promise<Summary[]> {
    const fold = await loadFold()
    const children = (await this.#children(this.#folder(projectKey))).values()
    const summaries: Summary[] = []
    const work = async () => {
      for (const [sessionId, details] of children) {
        try {
          const log = new Log(streamOf(this.#client, details.name), keyOf({ projectKey, sessionId }), fold)
          summaries.push({ sessionId, mtime: mtimeOf(details), data: await summaryOf(log, details) })
        } catch (error) {
          if (!isOneOf(error, MISSING)) throw error
        }
      }
    }
    await Promise.all(Array.from({ length: SUMMARIES_IN_FLIGHT_MAX }, work))
    return summaries
  }

  /** The subpaths of a session, such as those of its subagents. */
  async listSubkeys({ projectKey, sessionId }: Omit<SessionKey, "subpath">): Promise<string[]> {
    const folder = `${this.streamName({ projectKey, sessionId })}/`
    const subpaths = new Set((await this.#children(folder)).map(([subpath]) => subpath))
    for (const [name, { key, backlog }] of this.#transcripts) if (name.startsWith(folder) && backlog.length > 0) subpaths.add(key.subpath!)
    return [...subpaths]
  }

  /** Deletes a session with all its subpaths, or one subpath. */
  async delete(key: SessionKey): Promise<void> {
    // The session goes last, so that it is still listed after a failure.
    if (keyOf(key).subpath === undefined) for (const subpath of await this.listSubkeys(key)) await this.delete({ ...key, subpath })
    const transcript = this.#transcript(key, await loadFold())
    const earlier = [...transcript.backlog]
    await transcript.exclusively(() => transcript.delete(earlier))
  }

  /** Stores the entries of failed appends, or throws. No session is marked as failed before its next message. */
  async flush(): Promise<void> {
    // Earlier calls of `append` wait for the same promise before they reach a backlog.
    await loadFold()
    const waiting = [...this.#transcripts.values()].filter(({ backlog }) => backlog.length > 0)
    const results = await Promise.allSettled(waiting.map((transcript) => transcript.exclusively(() => transcript.drain())))
    const working = [...this.#transcripts.values()].filter(({ users, liveness }) => users > 0 || liveness.isActive)
    await Promise.all(working.map((transcript) => transcript.exclusively(() => transcript.liveness.leave())))
    const error = this.#loss ?? results.find((result) => result.status === "rejected")?.reason
    this.#loss = undefined
    if (!error) return

    waiting.forEach(release)
    this.#dropped.forEach(acknowledge)
    this.#dropped.clear()
    throw error
  }

  /** The name of the stream of a key. */
  streamName(key: SessionKey): string {
    const { projectKey, sessionId, subpath } = keyOf(key)
    const name = this.#folder(projectKey) + segment(sessionId)
    return subpath === undefined ? name : `${name}/${segment(subpath)}`
  }

  #folder(projectKey: string): string {
    return `${this.#prefix}${segment(projectKey)}/`
  }

  #limitBacklog(failed: Transcript): void {
    const chunks = [...this.#transcripts.values()].flatMap(({ backlog }) => backlog)
    if (chunks.reduce((sum, chunk) => sum + chunk.length, 0) <= BACKLOG_LENGTH_MAX) return
    const message = `entries of ${failed.stream.name} are lost, because too many wait for the server: resume the session`
    this.#loss = failed.loss = new UrsulaError("writer_full", message)
    report(failed, "too many wait for the server")
    this.#dropped.add(failed)
    failed.backlog = []
    failed.failedBatch = undefined
    console.error(`ursula: ${message}`)
  }

  /** The streams directly in a folder, each with the id that its name stands for. */
  async #children(folder: string): Promise<[string, StreamDetails][]> {
    return (await folders(this.#client, folder)).streams.flatMap((details) => {
      const last = details.name.slice(folder.length)
      const id = last.includes("~~") ? details.attributes.long_id : idOf(last)
      return typeof id === "string" && segment(id) === last ? [[id, details]] : []
    })
  }

  #transcript(key: SessionKey, fold: FoldSummary): Transcript {
    const name = this.streamName(key)
    const transcript = this.#transcripts.get(name) ?? this.#open(name, keyOf(key), fold)
    this.#transcripts.delete(name)
    this.#evict()
    this.#transcripts.set(name, transcript)
    return transcript
  }

  #open(name: string, key: SessionKey, fold: FoldSummary): Transcript {
    const id = key.subpath ?? key.sessionId
    const maintained = { framework: FRAMEWORK, ...(segment(id).includes("~~") && { long_id: id }) }
    const stream = streamOf<Entry, unknown>(this.#client, name, { attributes: { ...defaultsOf(this.#attributes), ...maintained } })
    return new Transcript(stream, key, { maintained, own: this.#attributes }, fold)
  }

  #evict(): void {
    let count = 0
    let uuids = 0
    for (const [name, { users, backlog, log, liveness }] of [...this.#transcripts].toReversed()) {
      if (users > 0 || backlog.length > 0 || liveness.isActive) continue
      uuids += log.digest.uuids.size
      if (++count > IDLE_TRANSCRIPTS_MAX || uuids > IDLE_UUIDS_MAX) this.#transcripts.delete(name)
    }
  }
}

/** A copy whose ids are texts. */
function keyOf({ projectKey, sessionId, subpath }: SessionKey): SessionKey {
  const key = { projectKey: idText(projectKey), sessionId: idText(sessionId) }
  return subpath === undefined || subpath === null ? key : { ...key, subpath: idText(subpath) }
}

function mtimeOf({ appendedAt, createdAt }: StreamDetails): number {
  return (appendedAt ?? createdAt)?.getTime() ?? 0
}
