// Points from an absent stream to the one that the user probably means. `PUT /demo/hello` creates `hello` in the bucket `demo`
// if that exists, while `/v1/stream/demo/hello` is the stream `demo/hello` in the bucket `default`.

import { Stream } from "../api/stream.js"
import { detach } from "../lib/tasks.js"
import { div, h, render, span } from "../ui/dom.js"
import { streamLink } from "../ui/links.js"
import { userText } from "../ui/parts.js"

const DEFAULT_BUCKET = "default"

/**
 * An element that stays empty unless the other stream exists. Each call sends a request, so keep the element out of `render`.
 * @param {import("../ui/links.js").Context} context
 * @param {{ bucket: string, name: string }} absent
 */
export function elsewhere({ server, signal }, absent) {
  const element = div("elsewhere")
  const other = otherReading(absent)
  if (!other) return element

  const look = async () => {
    const { path } = new Stream(server, other.bucket, other.name)
    await server.send({ path, method: "HEAD", isOptional: true }, signal)

    const name = h("a", { href: streamLink(other) }, userText(other.name))
    const bucket = h("strong", {}, userText(other.bucket))
    render(element, div("callout", span("", "The bucket ", bucket, " has a stream ", name, ".")))
  }

  // The other stream is absent too, or the token may not see it.
  detach(look(), () => undefined)
  return element
}

/** The same path, with its first segment as a bucket instead of a folder, or the reverse. @param {{ bucket: string, name: string }} stream */
function otherReading({ bucket, name }) {
  if (bucket !== DEFAULT_BUCKET) return { bucket: DEFAULT_BUCKET, name: `${bucket}/${name}` }

  const slash = name.indexOf("/")
  if (slash < 0) return undefined
  return { bucket: name.slice(0, slash), name: name.slice(slash + 1) }
}
