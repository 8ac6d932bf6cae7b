// What the address of a client means: where the server is, and which bucket has the streams. See `addresses.json` of the
// shared vectors.

import { UrsulaError } from "./errors.js"
import { isolatesRequests } from "./runtime.js"

/** Paths without a slash at the end. */
export interface Paths {
  /** The prefix of a proxy, or nothing. */
  root: string
  /** The bucket, below `root`. */
  bucket: string
  /** The streams, below `root`: the bucket, or `/v1/stream`. */
  streams: string
}

/** Asks whether a path lies inside a server. */
export type Probe = (path: string) => Promise<boolean>

const PROTOCOL = "/v1/stream"

export class Address {
  readonly origin: string
  /** Whether the program has named a bucket, with the option or in the URL. Final once the paths are known. */
  hasChosenBucket: boolean
  readonly #path: string
  /** The path of the bucket that the option names, or else of the default one. */
  readonly #bucket: string
  #paths: Paths | undefined
  #asking: Promise<Paths> | undefined

  constructor({ protocol, origin, pathname }: URL, bucket?: string) {
    if (protocol !== "http:" && protocol !== "https:") {
      throw new UrsulaError("invalid_address", `the address must begin with http:// or https://, not with ${protocol}`)
    }
    // A URL would lose a name of dots, and one with a slash would lead into another bucket.
    if (bucket !== undefined && (typeof bucket !== "string" || !/^[\w-]+$/.test(bucket))) {
      throw new UrsulaError("invalid_address", `${JSON.stringify(bucket)} is not the name of a bucket`)
    }

    this.origin = origin
    this.hasChosenBucket = bucket !== undefined
    this.#bucket = `/${bucket ?? "default"}`
    const path = (this.#path = pathname.replace(/\/+$/, ""))
    if (path === "") this.#paths = pathsOf("", this.#bucket)
    if (path.endsWith(PROTOCOL)) this.#paths = { ...this.#inBucket(path.slice(0, -PROTOCOL.length), "/default"), streams: PROTOCOL }
  }

  /** The URL of the streams. Until the server has said otherwise, the path counts as a bucket. */
  get url(): string {
    return this.origin + (this.#paths ? this.#paths.root + this.#paths.streams : this.#path)
  }

  /** The paths, if they are known. */
  get known(): Paths | undefined {
    return this.#paths
  }

  /** Asks the server. Concurrent requests share the result, if they can; after a failure the next asks again. */
  resolve(isInside: Probe): Promise<Paths> {
    if (isolatesRequests()) this.#asking = undefined
    return (this.#asking ??= this.#ask(isInside).then(
      (paths) => (this.#paths = paths),
      (error) => {
        this.#asking = undefined
        throw error
      },
    ))
  }

  async #ask(isInside: Probe): Promise<Paths> {
    const path = this.#path
    if (!(await isInside(path))) return pathsOf(path, this.#bucket)
    const root = path.slice(0, path.lastIndexOf("/"))
    if (root === "" || !(await isInside(root))) return this.#inBucket(root, path.slice(root.length))
    const text = `${this.origin}${path} lies inside a bucket: the rest belongs in the name of a stream`
    throw new UrsulaError("invalid_address", text)
  }

  /** The paths of a URL that names a bucket. Throws if the option names another. */
  #inBucket(root: string, bucket: string): Paths {
    if (this.hasChosenBucket && bucket !== this.#bucket) {
      const text = `${this.origin}${this.#path} is the address of the bucket ${bucket.slice(1)}, not of ${this.#bucket.slice(1)}`
      throw new UrsulaError("invalid_address", text)
    }

    this.hasChosenBucket = true
    return pathsOf(root, bucket)
  }
}

function pathsOf(root: string, bucket: string): Paths {
  return { root, bucket, streams: bucket }
}
