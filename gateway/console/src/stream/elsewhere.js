// Points from an absent stream to its namesake in another bucket, which the gateway names when it refuses a read.

import { ApiError } from "../api/server.js"
import { Stream } from "../api/stream.js"
import { detach } from "../lib/tasks.js"
import { div, h, render, span } from "../ui/dom.js"
import { streamLink } from "../ui/links.js"
import { userText } from "../ui/parts.js"

/**
 * An element that stays empty unless the other stream exists. Each call sends a request, so keep the element out of `render`.
 * @param {import("../ui/links.js").Context} context
 * @param {{ bucket: string, name: string }} absent
 */
export function elsewhere({ server, signal }, absent) {
  const element = div("elsewhere")
  const read = async () => server.send({ path: new Stream(server, absent.bucket, absent.name).path, query: { limit: "1" }, isOptional: true }, signal)

  detach(read(), (error) => {
    if (!(error instanceof ApiError) || !error.namesake) return

    const [bucket = "", ...folders] = error.namesake.split("/")
    const name = folders.join("/")
    const link = h("a", { href: streamLink({ bucket, name }) }, userText(name))
    render(element, div("callout", span("", "The bucket ", h("strong", {}, userText(bucket)), " has a stream ", link, ".")))
  })
  return element
}
