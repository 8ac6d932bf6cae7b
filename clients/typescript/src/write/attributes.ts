// Reads and changes the attributes of a stream.

import type { RequestOptions, Stream } from "../stream.js"
import { defined } from "../transport/content.js"
import { foreign } from "../transport/errors.js"
import type { Answer, Request } from "../transport/http.js"
import { parseObject, toJson } from "../transport/json.js"
import { sourceFor } from "../transport/sources.js"
import type { Source } from "../transport/sources.js"

/** The attributes of a stream. `A` is their type. */
export interface StoredAttributes<A = Record<string, unknown>> {
  attributes: A
  /** Identifies them, for `ifMatch`. */
  etag: string
}

export interface UpdateAttributesOptions extends RequestOptions {
  /** An `etag`. The change fails with `attributes_mismatch` unless the attributes are still these. */
  ifMatch?: string
}

/** The attributes of a stream: an empty object if it has none. */
export async function attributes<A = Record<string, unknown>>(
  stream: Stream<any, any>,
  { signal }: RequestOptions = {},
): Promise<StoredAttributes<A>> {
  const source = sourceFor(stream, "stream")
  const { body, etag } = await ask(source, { signal })
  return { attributes: parseObject(body, source.http.options.bigInts), etag }
}

/** Applies a JSON merge patch: its fields replace those of the same name, objects are merged, and `null` removes. Returns the new `etag`. */
export async function updateAttributes(
  stream: Stream<any, any>,
  patch: object,
  { ifMatch, signal }: UpdateAttributesOptions = {},
): Promise<string> {
  const source = sourceFor(stream, "stream")
  const headers = defined({ "content-type": "application/merge-patch+json", "if-match": ifMatch })
  return (await ask(source, { method: "PATCH", headers, body: toJson(patch, source.http.options.bigInts), signal })).etag
}

async function ask({ http, path, patienceMs }: Source, request: Request): Promise<Answer & { etag: string }> {
  const answer = await http.send(`/__ds/attributes${path}`, { ...request, patienceMs })
  const etag = answer.headers.get("etag")
  const expectedStatus = request.method === "PATCH" ? 204 : 200
  if (etag === null || answer.status !== expectedStatus) throw foreign(answer.status, answer.headers)
  return { ...answer, etag }
}
