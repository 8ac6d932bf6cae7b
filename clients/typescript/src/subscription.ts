// A handle of one subscription: its settings, and the start of its workers.

import { creationOf, infoOf, patchOf, revisionOf } from "./admin/subscriptions.js"
import type { SubscriptionInfo, SubscriptionOptions, SubscriptionUpdate } from "./admin/subscriptions.js"
import { Stream } from "./stream.js"
import type { RequestOptions } from "./stream.js"
import { UrsulaError, amended, isOneOf } from "./transport/errors.js"
import type { Answer, Http } from "./transport/http.js"
import { parseObject } from "./transport/json.js"
import { checkApplied } from "./transport/redirects.js"
import { Endpoint, jsonRequest } from "./work/endpoint.js"
import type { LeasedHandler } from "./work/task.js"
import { Worker } from "./work/worker.js"
import type { WorkOptions } from "./work/worker.js"
import type { StreamOptions } from "./write/settings.js"

const WAKES_MAX_AGE_SECONDS = 3600
const EXISTS = "SUBSCRIPTION_ALREADY_EXISTS"
const START_ADVICE = 'have messages already: pass `from: "start"` to handle them, or `from: "now"` to skip them for good'

/** One subscription. `T` is the type of its messages. Creating a handle sends nothing. */
export class Subscription<T = unknown> {
  readonly #http: Http
  readonly #path: string

  constructor(
    http: Http,
    readonly id: string,
  ) {
    // A URL loses such a segment, so the request would reach something else.
    if (["", ".", ".."].includes(id)) throw new RangeError(`${JSON.stringify(id)} is no id of a subscription`)
    this.#http = http
    this.#path = `/__ds/subscriptions/${encodeURIComponent(id)}`
  }

  /**
   * Calls `handler` for each new message of the linked streams, in the order of each stream. Any number of workers can
   * share a subscription. With `leases: "stream"` they work on different streams; otherwise one of them works at a
   * time. Another one continues if a worker is lost. A message can come twice.
   *
   * Resolves when `signal` is aborted. A message whose handler fails comes again; without `retry`, the worker ends.
   */
  async work(handler: LeasedHandler<T>, options: WorkOptions<T> = {}): Promise<void> {
    try {
      await new Worker(new Endpoint(this.#http, this.#path, this.id), handler, options).run()
    } catch (error) {
      if (!isOneOf(error, ["INVALID_REQUEST"])) throw error
      const info = await this.info(options).catch(() => undefined)
      if (info?.type === "webhook") throw new UrsulaError("wrong_type", `${this.id} is a webhook: it has no workers`)
      throw error
    }
  }

  /**
   * Creates the subscription, unless it exists with these settings, and its missing wake and dead-letter streams.
   * Other settings are an error, unless `update` is true.
   * @returns false if it existed, which includes an earlier attempt of this call whose response was lost
   */
  async create(options: SubscriptionOptions): Promise<boolean> {
    const creation = creationOf(options)
    if (creation.wake_stream) await this.#ensure(creation.wake_stream, { maxAgeSeconds: WAKES_MAX_AGE_SECONDS })
    if (options.deadLetter) await this.#ensure(options.deadLetter)

    const response = await this.#http.send(this.#path, jsonRequest("PUT", creation)).catch((error) => {
      if (isOneOf(error, ["START_REQUIRED"])) throw amended(error, { message: `the streams of ${this.id} ${START_ADVICE}` })
      if (!isOneOf(error, [EXISTS])) throw error
      if (options.update) return undefined
      throw amended(error, { message: this.#existsAdvice })
    })
    const isNew = response?.status === 201

    // A repeated PUT neither compares nor changes `pendingOnly`.
    const needsPatch = !response || (!isNew && options.update && options.pendingOnly !== undefined)
    const found = needsPatch ? await this.#patch(revisionOf(options, creation)) : described(response)
    const isPendingOnly = found.pending_only === true
    if ((options.pendingOnly ?? isPendingOnly) !== isPendingOnly) throw new UrsulaError(EXISTS, this.#existsAdvice)
    return isNew
  }

  /** Changes these settings, and keeps the others and all pending work. Creates a missing dead-letter stream. */
  async update({ clearMissed, ...changes }: SubscriptionUpdate): Promise<void> {
    const patch = { ...patchOf(changes), missed: clearMissed ? null : undefined }
    if (changes.deadLetter) {
      // Fails before the stream is created if the subscription is missing.
      await this.#patch({})
      await this.#ensure(changes.deadLetter)
    }
    await this.#patch(patch)
  }

  /** The settings, the status, and streams with work. */
  async info({ signal }: RequestOptions = {}): Promise<SubscriptionInfo> {
    const { body } = await this.#http.send(`${this.#path}?pending_only=true`, { signal })
    return infoOf(parseObject(body))
  }

  /** Deletes the subscription, if it exists, and so forgets its pending work. The streams stay. */
  delete(): Promise<void> {
    return this.#http.remove(this.#path)
  }

  get #existsAdvice(): string {
    return `${this.id} exists with other settings: pass \`update: true\` to change them`
  }

  async #patch(patch: object): Promise<Description> {
    return described(await this.#http.send(this.#path, jsonRequest("PATCH", patch)))
  }

  async #ensure(name: string, options: StreamOptions = {}): Promise<void> {
    // The default lifetime of the bucket must not apply.
    const stream = new Stream(this.#http, name, { ...options, ttlSeconds: "none" })
    try {
      await stream.create()
    } catch (refusal) {
      if (!hasStatus(refusal, 403)) throw refusal
      // A token needs no permission to create a stream that exists, nor to read it.
      await stream.info().catch((error) => {
        if (!hasStatus(error, 403)) throw refusal
      })
    }
  }
}

interface Description {
  pending_only?: boolean
}

/** The subscription in the response to a change. */
function described({ headers, body }: Answer): Description {
  checkApplied(headers)
  return parseObject(body)
}

function hasStatus(error: unknown, status: number): boolean {
  return error instanceof UrsulaError && error.status === status
}
