// The live connection that all documents of a client share. It only passes events on: each document finds and fills its own gaps.

import type { Ursula } from "../../client.js"
import type { StreamEvent } from "../../read/many.js"
import { shared } from "../../transport/copies.js"
import { UrsulaError, ignoring, isOneOf } from "../../transport/errors.js"
import { pauseMs } from "../../transport/retries.js"
import { pause } from "../../transport/waking.js"
import type { Content } from "./messages.js"

/** A document that follows its stream. */
export interface Follower {
  readonly name: string
  /** Events may have been missed until now. Those after this call arrive. */
  catchUp(): void
  /** Reads the whole stream, because offsets may have another meaning now. */
  load(): void
  receive(event: StreamEvent<Content>): void
  /** The server refuses to follow this stream. */
  fail(error: unknown): void
}

/** Documents that open within this time cause one new connection. */
const JOIN_MS = 20

const feeds = shared("yjs feeds", () => new WeakMap<Ursula, Feed>())

/** Passes the events of a stream to `follower`, until `signal` ends that. */
export function follow(client: Ursula, follower: Follower, signal: AbortSignal): void {
  if (!feeds.has(client)) feeds.set(client, new Feed(client))
  feeds.get(client)?.add(follower, signal)
}

/** Follows one document with long polls. Rejects when `signal` ends that. */
async function followAlone(client: Ursula, follower: Follower, signal: AbortSignal): Promise<void> {
  const stream = client.stream<Content>(follower.name)
  const names = { stream: stream.name, resume: "" }
  for (let failures = 0; ; failures += 1) {
    try {
      const { next = "start" } = (await stream.info({ signal }).catch(ignoring("stream_not_found"))) ?? {}
      follower.catchUp()

      for await (const message of stream.follow({ from: next, signal })) {
        failures = 0
        follower.receive({ ...message, ...names })
      }
      return follower.receive({ kind: "closed", offset: "", ...names })
    } catch (error) {
      signal.throwIfAborted()
      // The document finds out by itself what a trim or a deletion means for it.
      const isGap = isOneOf(error, ["offset_gone", "stream_not_found"])
      if (!(error instanceof UrsulaError) || (error.retry === "no" && !isGap)) return follower.fail(error)
      await pause(pauseMs(failures, error), signal)
    }
  }
}

class Feed {
  readonly #followers = new Map<Follower, AbortSignal>()
  #connection: AbortController | undefined

  constructor(
    private readonly client: Ursula,
    /** Whether the feed only tests if the server accepts its one stream. */
    private readonly isTrial = false,
  ) {}

  add(follower: Follower, signal: AbortSignal): void {
    if (signal.aborted) return
    this.#followers.set(follower, signal)
    signal.addEventListener("abort", () => this.#remove(follower), { once: true })
    this.#connection?.abort()
    this.#connection = new AbortController()
    // It rejects only when its connection is replaced or ended.
    this.#run(this.#connection.signal).catch(() => {})
  }

  /** The connection stays for the other documents, which would all have to catch up after a new one. */
  #remove(follower: Follower): void {
    if (this.#followers.delete(follower) && this.#followers.size === 0) this.#connection?.abort()
  }

  async #run(signal: AbortSignal): Promise<void> {
    await pause(JOIN_MS, signal)
    for (let failures = 0; ; failures += 1) {
      let isAccepted = false
      const onUpToDate = () => {
        if (!isAccepted) this.#onAccepted()
        isAccepted = true
        failures = 0
      }
      try {
        const streams = [...new Set([...this.#followers.keys()].map(({ name }) => name))]
        for await (const event of this.client.follow<Content>({ streams, changes: true, onUpToDate, signal })) {
          this.#pass(event)
        }
      } catch (error) {
        signal.throwIfAborted()
        if (!(error instanceof UrsulaError) || (error.retry === "no" && !isAccepted)) return this.#onRefused(error)
        // The position is of another server: one that was restored, or restarted in memory. A new connection needs none.
        if (error.code === "invalid_query") for (const follower of this.#followers.keys()) follower.load()
        await pause(pauseMs(failures, error), signal)
      }
    }
  }

  #pass(event: StreamEvent<Content>): void {
    for (const follower of this.#followers.keys()) {
      if (event.kind === "skipped") follower.catchUp()
      else if (event.stream === follower.name) follower.receive(event)
    }
  }

  #onAccepted(): void {
    for (const [follower, signal] of this.#followers) {
      if (this.isTrial) {
        this.#remove(follower)
        follow(this.client, follower, signal)
      } else {
        follower.catchUp()
      }
    }
  }

  /** One stream that the token cannot read makes the server refuse all, so each is tried alone. */
  #onRefused(error: unknown): void {
    const followers = [...this.#followers]
    this.#followers.clear()
    for (const [follower, signal] of followers) {
      if (isOneOf(error, ["buffered_fetch"])) followAlone(this.client, follower, signal).catch(() => {})
      else if (followers.length === 1) follower.fail(error)
      else new Feed(this.client, true).add(follower, signal)
    }
  }
}
