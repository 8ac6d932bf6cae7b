// A stream that is written to: its encoding, and its creation with the settings of a handle.

import { JSON_TYPE } from "../transport/content.js"
import { ignoring } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import { encodeName, nextOffset, sourceOf } from "../transport/sources.js"
import type { Source } from "../transport/sources.js"
import { Encoder } from "./encode.js"
import { senderOf } from "./sender.js"
import type { Sender } from "./sender.js"
import { streamHeaders } from "./settings.js"
import type { StreamOptions } from "./settings.js"

/** The settings and the first content of a new stream. */
export interface CreateOptions<T = unknown> extends Omit<StreamOptions, "type"> {
  /** The first messages. A stream that exists does not get them. */
  messages?: Iterable<T>
  /** The stream is closed after them. */
  closed?: boolean
}

export class Target implements Source<Http> {
  readonly path: string
  readonly encoder: Encoder
  readonly sender: Sender
  patienceMs?: number
  bigInts?: boolean

  constructor(
    readonly http: Http,
    readonly name: string,
    readonly options: StreamOptions,
  ) {
    this.encoder = new Encoder(options.type ?? JSON_TYPE, http.options.bigInts)
    this.path = sourceOf(http, name).path
    this.sender = senderOf(http)
  }

  get url(): string {
    return `${this.http.address.url}/${encodeName(this.name)}`
  }

  /** Whether both would create the same stream. */
  hasSettingsOf(other: Target): boolean {
    return other === this || JSON.stringify(other.headers()) === JSON.stringify(this.headers())
  }

  /** The headers that create the stream. */
  headers(): Record<string, string> {
    return streamHeaders({ ...this.options, type: this.encoder.type }, this.http.options.bigInts)
  }

  /** Creates the stream, if its name is free. Returns whether it has these settings. */
  async create(signal?: AbortSignal): Promise<boolean> {
    const isNew = await this.put({ ...this.options, type: this.encoder.type }, {}, signal).catch(ignoring("stream_exists"))
    return isNew !== undefined
  }

  /** Returns whether the stream is new. `more` has the headers of a fork. */
  async put(options: StreamOptions & CreateOptions, more: Record<string, string> = {}, signal?: AbortSignal): Promise<boolean> {
    const { http, path, encoder } = this
    const headers = { ...streamHeaders(options, http.options.bigInts), ...more }
    const body = encoder.body([encoder.many(options.messages ?? []).content])
    // The source of a fork can change between two copies.
    const isHedged = body === undefined && Object.keys(more).length === 0

    const answer = await http.send(path, { method: "PUT", headers, body, signal, isHedged })
    nextOffset(answer)
    return answer.status === 201
  }
}
