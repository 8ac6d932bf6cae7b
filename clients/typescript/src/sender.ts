// Sends the appends of all writers of a client. Those that are due together share a request, with one line for each stream.
//
// The server answers within a time limit, and leaves out the lines that are not finished. These are sent again in a queue with a
// longer limit, so a slow stream does not hold up the others. Each line has a producer, so a second copy has no effect.

import { Connection } from "./connection.js"
import { amended, lost, refusal } from "./errors.js"
import type { UrsulaError } from "./errors.js"
import { isJson } from "./events.js"
import { Http } from "./http.js"
import type { Answer, Request, Retries } from "./http.js"
import { LINES_MAX, LINE_LENGTH, LINE_LINGER_MS, REFUSED_MS, REQUEST_LENGTH } from "./limits.js"

/** An append that waits for its answer, which is nothing if the server was not finished in time. */
interface Line {
  path: string
  request: Request
  text: string
  resolve(answer?: Answer): void
  reject(reason: unknown): void
}

/** What the server says about a line. */
interface Result {
  line: number
  status: number
  next_offset?: string
  error?: object
  [member: string]: unknown
}

/** The server advises a request for a missing stream that this library sends by itself. */
const ADVICE = ': create it with PUT"'
const MISSING = new Error("a result is missing")
const NO_BODY = new Uint8Array()
/** The members of a result, and the headers that they stand for. */
const HEADERS = Object.entries({
  next_offset: "stream-next-offset",
  closed: "stream-closed",
  producer_epoch: "producer-epoch",
  producer_seq: "producer-seq",
  producer_expected_seq: "producer-expected-seq",
  producer_received_seq: "producer-received-seq",
  retry_after: "retry-after",
})

/** A client whose appends of JSON with a producer become lines. Its callers get the answers and the errors of plain appends. */
export class BatchingHttp extends Http {
  /** Together they leave two of the six connections of a browser free. */
  readonly #queues = [new Queue(this, "?wait=100", 2), new Queue(this, "?wait=1000", 1), new Queue(this, "", 1)]
  /** The paths of the streams that have a line. */
  readonly #streams = new Set<string>()

  override isBatching(path: string): boolean {
    return this.#streams.size > 1 && this.#streams.has(path)
  }

  override send(path: string, request: Request = {}): Promise<Answer> {
    const text = this.#streams.has(path) ? undefined : lineOf(path, request)
    return text ? this.#sendLine(path, request, text) : super.send(path, request)
  }

  async #sendLine(path: string, request: Request, text: string): Promise<Answer> {
    let retries: Retries | undefined
    const connection = request.signal && new Connection(request.signal)
    this.#streams.add(path)
    try {
      for (let level = 0; ; ) {
        const sent = new Promise<Answer | undefined>((resolve, reject) => {
          this.#queues[level]!.add({ path, request, text, resolve, reject })
        })
        try {
          const answer = await (connection?.during(sent) ?? sent)
          if (answer) return answer
          level += 1
        } catch (error) {
          retries ??= this.retries(request.signal, request.patienceMs)
          await retries.after(level > 0 ? amended(lost(this.address.origin, error), { mayBeApplied: true }) : error, request)
        }
      }
    } finally {
      this.#streams.delete(path)
      connection?.end()
    }
  }
}

/** The lines with the same time limit. A stream has one line at most, so the writers limit its length. */
class Queue {
  readonly #lines: Line[] = []
  #inFlight = 0
  #timer: ReturnType<typeof setTimeout> | undefined
  #refusedUntil = 0

  constructor(
    private readonly http: Http,
    private readonly query: string,
    private readonly inFlightMax: number,
  ) {}

  add(line: Line): void {
    if (this.#refusedUntil > 0 && Date.now() < this.#refusedUntil) void this.#sendPlain(line)
    else if (this.#lines.push(line) === 1) queueMicrotask(() => this.#pump())
  }

  #pump(): void {
    if (this.#lines.length === 0 || this.#inFlight === this.inFlightMax) return
    if (this.#inFlight === 0) void this.#send()
    else this.#timer ??= setTimeout(() => this.#send(), LINE_LINGER_MS)
  }

  async #send(): Promise<void> {
    clearTimeout(this.#timer)
    this.#timer = undefined
    let length = 0
    const end = this.#lines.findIndex(({ text }, index) => index === LINES_MAX || (length += text.length) > REQUEST_LENGTH)
    const lines = this.#lines.splice(0, end < 0 ? Infinity : end).filter(({ request }) => !request.signal?.aborted)
    this.#inFlight += 1
    this.#pump()
    // A plain append has no time limit, so it must leave room for another request.
    if (lines.length === 1 && this.#inFlight < this.inFlightMax) await this.#sendPlain(lines[0]!)
    else if (lines.length > 0) await this.#post(lines)
    this.#inFlight -= 1
    this.#pump()
  }

  #sendPlain({ path, request, resolve, reject }: Line): Promise<void> {
    return this.http.attempt(path, request).then(resolve, reject)
  }

  async #post(lines: Line[]): Promise<void> {
    const headers = { "content-type": "application/x-ndjson" }
    const body = lines.map(({ text }) => text).join("")
    try {
      const answer = await this.http.attempt(`/__ds/append${this.query}`, { method: "POST", headers, body })
      const results: Result[] = JSON.parse(`[${new TextDecoder().decode(answer.body).trimEnd().replaceAll("\n", ",")}]`)
      for (const result of results) {
        const { path, resolve, reject } = lines[result.line - 1]!
        if (result.error) reject(errorOf(result, path))
        else resolve({ status: result.status, headers: new Tail(result.next_offset) as unknown as Headers, body: NO_BODY })
      }
      if (results.length === lines.length) return
      for (const { resolve, reject } of lines) {
        if (this.query) resolve()
        else reject(MISSING)
      }
    } catch (thrown) {
      const error = lost(this.http.address.origin, thrown)
      const isRefused = error.status === 501 || (error.retry === "no" && error.status !== 401)
      if (isRefused) this.#refusedUntil = Date.now() + REFUSED_MS
      for (const line of lines) {
        if (isRefused) void this.#sendPlain(line)
        else line.reject(error)
      }
    }
  }
}

/** The line for a request, if that is a short append of JSON with a producer. */
function lineOf(path: string, { headers, body }: Request): string | undefined {
  const id = headers?.["producer-id"]
  if (!id || typeof body !== "string" || body.length > LINE_LENGTH || !isJson(headers["content-type"] ?? "")) return undefined
  // Other text is not the same in a header and in JSON, or is refused with a better error.
  if (/[^ -~]/.test(id)) return undefined
  const { "producer-epoch": epoch, "producer-seq": seq, "stream-closed": closes, "if-match": condition } = headers
  const stream = path.includes("%") ? quoted(decodeURIComponent(path.slice(1))) : `"${path.slice(1)}"`
  const more = (closes ? ',"close":true' : "") + (condition ? `,"if_match":${condition}` : "")
  return `{"stream":${stream},"data":${body},"producer":{"id":${quoted(id)},"epoch":${epoch},"seq":${seq}}${more}}\n`
}

function quoted(text: string): string {
  return /^[\w-]*$/.test(text) ? `"${text}"` : JSON.stringify(text)
}

function errorOf(result: Result, path: string): UrsulaError {
  const headers = new Headers()
  for (const [member, name] of HEADERS) if (member in result) headers.set(name, String(result[member]))
  return refusal(result.status, headers, JSON.stringify(result).replace(ADVICE, `: ${path}"`))
}

/** The only header that writers read after a success. Real `Headers` would cost more than the line. */
class Tail {
  constructor(private readonly offset: string | undefined) {}

  get(name: string): string | null {
    return (name === "stream-next-offset" && this.offset) || null
  }
}
