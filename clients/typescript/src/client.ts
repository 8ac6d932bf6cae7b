// The client for one bucket of a server.
//
// Operations are methods, although a bundler cannot leave them out. Functions would not have the names that the libraries share.

import { bucketSettings, bucketUsage, configureBucket } from "./admin/buckets.js"
import type { BucketOptions, BucketSettings, BucketUsage } from "./admin/buckets.js"
import { erase, erasure, listDeleted, preview, selectorOf, undelete, waitForErasure } from "./admin/deletion.js"
import type { DeletedStream, EraseOptions, Erasure, SelectedStream, UndeleteOptions } from "./admin/deletion.js"
import { changeRetention, previewRetention } from "./admin/retention.js"
import type { ChangedStream, RetentionChange } from "./admin/retention.js"
import { Content, Events } from "./read/iterable.js"
import { followMany, list } from "./read/many.js"
import type { FollowManyOptions, StreamEvent, StreamMessage } from "./read/many.js"
import { checked } from "./read/reader.js"
import { Stream } from "./stream.js"
import type { RequestOptions } from "./stream.js"
import { Subscription } from "./subscription.js"
import { ignoring } from "./transport/errors.js"
import { Http } from "./transport/http.js"
import type { ClientOptions } from "./transport/http.js"
import { sources } from "./transport/sources.js"
import type { StreamOptions } from "./write/settings.js"
import { reportAtExit } from "./write/unstored.js"

/**
 * A client for the server at `url`. A path in the URL is a bucket, such as `https://streams.example.com/shop`, the prefix of a
 * proxy, or both: the client asks the server. Without a bucket there or in `options`, streams are in the bucket `default`.
 */
export function ursula(url: string | URL, options: ClientOptions = {}): Ursula {
  reportAtExit()
  return new Ursula(new Http(url, options))
}

export class Ursula {
  readonly #http: Http

  constructor(http: Http) {
    this.#http = http
    sources.set(this, { http, path: "" })
  }

  /** A stream. It is created by the first message, with these options. */
  stream<T = unknown, S = never>(name: string, options: StreamOptions = {}): Stream<T, S> {
    if ((options as ClientOptions).bucket !== undefined) throw new TypeError("`bucket` is an option of the client: ursula(url, { bucket })")

    return new Stream(this.#http, name, options)
  }

  /** The messages of many streams as they are stored, on one connection. */
  follow<T = unknown>(options: FollowManyOptions & { changes: true }): Events<StreamEvent<T>>
  follow<T = unknown>(options?: FollowManyOptions): Events<StreamMessage<T>>
  follow<T = unknown>(options: FollowManyOptions = {}): Events<StreamEvent<T>> {
    return new Events(options.signal, (signal) => followMany<T>(this.#http, checked(options, signal)))
  }

  /** A subscription: its settings and its workers. */
  subscription<T = unknown>(id: string): Subscription<T> {
    return new Subscription(this.#http, id)
  }

  /** The names of the streams that begin with `prefix`, in order: an array if you await it, or one after the other. */
  list(prefix = ""): Content<string> {
    return new Content(undefined, (signal) => list(this.#http, prefix, signal))
  }

  /** Creates the bucket of this client, unless it exists with these settings. */
  createBucket(options: BucketOptions = {}): Promise<BucketSettings> {
    return configureBucket(this.#http, "PUT", options)
  }

  /** The settings of the bucket. */
  bucketSettings(): Promise<BucketSettings> {
    return bucketSettings(this.#http)
  }

  /** Changes these settings of the bucket, and keeps the others. */
  updateBucket(options: Omit<BucketOptions, "ack">): Promise<BucketSettings> {
    return configureBucket(this.#http, "PATCH", options)
  }

  /** Deletes the bucket, if it exists. It must be empty. */
  async deleteBucket(): Promise<void> {
    // An earlier attempt may have deleted it.
    await this.#http.remove("", { isBucket: true }).catch(ignoring("bucket_not_found"))
  }

  /** What the bucket stores, and the totals of its traffic. */
  bucketUsage(): Promise<BucketUsage> {
    return bucketUsage(this.#http)
  }

  /** Changes the limits of existing streams. Resolves with their number. Stricter limits need `confirm`. */
  changeRetention(change: RetentionChange): Promise<number> {
    return changeRetention(this.#http, change)
  }

  /** The streams that `changeRetention` would alter now: an array if you await it, or one after the other. Changes nothing. */
  previewRetention(change: RetentionChange): Content<ChangedStream> {
    return new Content(change.signal, (signal) => previewRetention(this.#http, change, signal))
  }

  /** The deleted streams that the bucket keeps and whose names begin with `prefix`: an array if you await it, or one after the other. */
  listDeleted(prefix = ""): Content<DeletedStream> {
    return new Content(undefined, (signal) => listDeleted(this.#http, prefix, signal))
  }

  /** Brings a deleted stream back. Resolves with its tail. */
  undelete(name: string, options: UndeleteOptions = {}): Promise<string> {
    return undelete(this.#http, name, options)
  }

  /** Removes streams for good. Resolves when they are gone for all clients. */
  erase(options: EraseOptions): Promise<Erasure> {
    return erase(this.#http, options)
  }

  /** The streams that `erase` would select now: an array if you await it, or one after the other. Erases nothing. */
  previewErasure(options: EraseOptions): Content<SelectedStream> {
    return new Content(options.signal, (signal) => preview(this.#http, selectorOf(options), signal))
  }

  /** The erasure with this id, as it is now. */
  erasure(id: string, { signal }: RequestOptions = {}): Promise<Erasure> {
    return erasure(this.#http, id, signal)
  }

  /** Waits until an erasure is done, which can take hours. A signal ends the wait, but not the erasure. */
  waitForErasure(id: string, { signal }: RequestOptions = {}): Promise<Erasure> {
    return waitForErasure(this.#http, id, signal)
  }
}
