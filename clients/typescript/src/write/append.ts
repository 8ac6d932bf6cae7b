// An append and its result, and their two forms on the wire: a plain request, and a line of a shared one.

import { defined, toBase64 } from "../transport/content.js"
import { UrsulaError, amended, foreign, located, refusalOf } from "../transport/errors.js"
import type { ErrorBody } from "../transport/errors.js"
import type { Request } from "../transport/http.js"
import type { Reply } from "../transport/node-http.js"

/** The stream of an append. */
export interface Destination {
  name: string
  /** Below the bucket. */
  path: string
  encoder: { type: string; isJson: boolean }
}

/** A producer of a stream: what all its appends have in common. */
export class Author {
  /** How its lines begin. Nothing if its appends cannot be lines. */
  readonly lineStart: string | undefined
  /** Whether its last result came in a shared request. */
  wasLine = false

  constructor(
    readonly stream: Destination,
    readonly id: string,
  ) {
    // Other text is not the same in a header and in JSON, or is refused with a better error.
    if (!/^[ -~]+$/.test(id)) return
    // The text of a line is UTF-8.
    if (!stream.encoder.isJson && /charset(?!="?utf-8)/i.test(stream.encoder.type)) return

    const typed = stream.encoder.isJson ? "" : `,"content_type":${JSON.stringify(stream.encoder.type)}`
    this.lineStart = `{"stream":${JSON.stringify(stream.name)}${typed},"producer":{"id":${JSON.stringify(id)}`
  }
}

/** It has a producer, so a second copy has no effect. */
export interface Append {
  author: Author
  epoch: number
  seq: number
  /** Nothing if the append only closes the stream. */
  body: string | Uint8Array | undefined
  /** Further records, with the next numbers. Each has a line, and a plain request leaves them out. */
  more?: (string | Uint8Array)[] | undefined
  closes?: boolean
  /** The offset at which the stream must end. */
  ifMatch?: string | undefined
  /** The settings with which a line creates its stream, as JSON. A plain request creates nothing. */
  creation?: string | undefined
  signal?: AbortSignal | undefined
  patienceMs?: number | undefined
}

export interface Appended {
  tail: string
  /** Whether an earlier copy was stored. Then appends of others may lie before the tail. */
  isDuplicate: boolean
  /** The tails after its further records, as far as they are stored. */
  more?: string[]
  /** Whether the other ones may be stored. */
  isRestUncertain?: boolean
}

/** What the server says about a line. */
export interface LineResult {
  line: number
  status: number
  next_offset?: string
  closed?: boolean
  producer_epoch?: number
  producer_seq?: number
  producer_expected_seq?: number
  producer_received_seq?: number
  retry_after?: number
  error?: ErrorBody
}

/** A longer append gains nothing from sharing a request. */
export const LINE_LENGTH_MAX = 64 << 10
export const LINES_MAX = 1000
/** The server advises a greater epoch, which would fence the successor. */
const FENCED = "another writer has taken over, so this one must stop"

export function plainRequest({ author, epoch, seq, body, closes, ifMatch, signal }: Append): Request {
  const headers: Record<string, string> = {
    "producer-id": author.id,
    "producer-epoch": String(epoch),
    "producer-seq": String(seq),
  }
  if (body !== undefined) headers["content-type"] = author.stream.encoder.type
  if (closes) headers["stream-closed"] = "true"
  if (ifMatch) headers["if-match"] = `"${ifMatch}"`
  return { headers, body, signal, isHedged: true }
}

export function plainResult({ status, headers }: Reply): Appended {
  const tail = headers["stream-next-offset"]
  if (tail === undefined) throw foreign(status, new Headers(headers))
  return { tail, isDuplicate: status === 204 }
}

/** Whether an append can be a line. */
export function isShareable({ author, body }: Append): boolean {
  return author.lineStart !== undefined && (body?.length ?? 0) <= LINE_LENGTH_MAX
}

export function linesOf({ author, epoch, seq, body, more, closes, ifMatch, creation }: Append): string {
  let line = `${author.lineStart},"epoch":${epoch},"seq":${seq}}`
  if (body !== undefined) line += contentOf(author, body)
  if (closes) line += ',"close":true'
  if (ifMatch) line += `,"if_match":"${ifMatch}"`
  if (creation) line += `,"create":${creation}`

  more?.forEach((record, index) => {
    line += `}\n${author.lineStart},"epoch":${epoch},"seq":${seq + 1 + index}}${contentOf(author, record)}`
  })
  return `${line}}\n`
}

function contentOf({ stream }: Author, body: string | Uint8Array): string {
  if (typeof body !== "string") return `,"base64":"${toBase64(body)}"`
  return `,"data":${stream.encoder.isJson ? body : JSON.stringify(body)}`
}

/** The tails of the first results, as far as their lines are stored. */
export function tailsOf(results: (LineResult | undefined)[]): string[] {
  const tails: string[] = []
  for (const result of results) {
    if (result?.next_offset === undefined || result.error) break
    tails.push(result.next_offset)
  }
  return tails
}

/** The `creation` of an append, from the headers that would create its stream. Nothing if a line cannot do the same. */
export function creationOf(headers: Record<string, string>): string | undefined {
  const { "content-type": type, ...settings } = headers
  if (type !== "application/json") return undefined

  const members = Object.entries(settings).map(([header, value]) => {
    const name = header.slice("stream-".length).replaceAll("-", "_")
    return `"${name}":${name === "attributes" ? value : JSON.stringify(value)}`
  })
  return `{${members.join(",")}}`
}

export function lineResults({ status, headers, text }: Reply): LineResult[] {
  if (!headers["content-type"]?.startsWith("application/x-ndjson")) throw foreign(status, new Headers(headers))
  return JSON.parse(`[${text.trimEnd().replaceAll("\n", ",")}]`)
}

/** The error of a line that was not stored. Its headers are those of a plain append, and only programs read them. */
export function lineError(result: LineResult, { path }: Destination): UrsulaError {
  const headers = defined({
    "stream-next-offset": result.next_offset,
    "stream-closed": result.closed,
    "producer-epoch": result.producer_epoch,
    "producer-seq": result.producer_seq,
    "producer-expected-seq": result.producer_expected_seq,
    "producer-received-seq": result.producer_received_seq,
    "retry-after": result.retry_after,
  })
  return refusalOf(result.status, new Headers(headers), located(result.error ?? {}, path), {
    tail: result.next_offset,
    epoch: result.producer_epoch,
    seq: result.producer_seq,
    expectedSeq: result.producer_expected_seq,
    retryAfterSeconds: result.retry_after,
  })
}

/** Whether the cause of a refusal can begin between two copies of a request, of which a proxy shows only the last. */
export function mayFollowCopy(error: unknown): boolean {
  if (!(error instanceof UrsulaError)) return false
  return error.code === "token_expired" || (error.status > 0 && error.retry === "later")
}

/** Whether an attempt has ended before the server could recognise a repeated append. */
function isTurnedAway({ retry, status, code }: UrsulaError): boolean {
  return retry !== "no" || status === 401 || code === "forbidden"
}

/**
 * The outcome of an append that has ended with an error. A proxy may have repeated the request unseen, so even the
 * refusal of a first attempt can follow a stored copy.
 * @param mayHideCopy whether `mayFollowCopy` was true of an attempt
 * @throws unless the error proves that the append is stored
 */
export function outcomeOf(append: Append, error: unknown, mayHideCopy: boolean): Appended {
  if (!(error instanceof UrsulaError)) throw error
  if (mayHideCopy && isTurnedAway(error)) throw amended(error, { mayBeApplied: true })
  const { tail, epoch = -1, seq = -1 } = error.reported
  if (epoch > append.epoch) {
    const message = error.code === "producer_epoch_stale" ? FENCED : error.message
    // The server keeps only the newest epoch, so it cannot tell.
    throw amended(error, { message, mayBeApplied: true })
  }
  const isStored = error.code === "stream_closed" && epoch === append.epoch && seq >= append.seq
  if (isStored && tail !== undefined) return { tail, isDuplicate: true }
  throw error
}
