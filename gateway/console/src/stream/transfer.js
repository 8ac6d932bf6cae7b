// Downloads a stream as a file.

import { size } from "../lib/format.js"
import { bytesAt } from "../lib/offsets.js"
import { detach } from "../lib/tasks.js"
import { codeBlock, failure, loading, openDialog } from "../ui/parts.js"
import { download } from "../ui/values.js"

const DOWNLOAD_BYTES_MAX = 512 << 20

/**
 * A JSON stream becomes JSON Lines, which the console opens again.
 * @param {import("../api/stream.js").Stream} stream @param {import("../api/stream.js").Info} info @param {AbortSignal} screen
 */
export function downloadStream(stream, { start, tail }, screen) {
  const { show, close, signal } = openDialog("Download", screen)
  const work = async () => {
    if (bytesAt(tail) - bytesAt(start) > DOWNLOAD_BYTES_MAX) {
      const command = stream.server.command("stream read", stream.bucket, stream.name)
      return show(failure(`The console downloads at most ${size(DOWNLOAD_BYTES_MAX)}. This command has no limit`), codeBlock(command))
    }

    /** @type {Blob[]} */
    const pages = []
    for (let offset = start; offset < tail;) {
      show(loading(`${size(bytesAt(offset) - bytesAt(start))} are read…`))
      const query = { offset, until: tail, limit: stream.isJson ? 20_000 : 4 << 20 }
      if (stream.isJson) {
        const { entries, end } = await stream.read(query, signal)
        pages.push(new Blob([entries.map(({ text }) => `${text}\n`).join("")]))
        offset = end
      } else {
        const { bytes, headers } = await stream.server.send({ path: stream.path, query }, signal)
        pages.push(new Blob([bytes]))
        offset = headers.get("stream-next-offset") ?? tail
      }
    }
    download(pages, `${stream.name.split("/").at(-1)}${stream.isJson ? ".jsonl" : ""}`)
    close()
  }
  detach(work(), (error) => show(failure(error)))
}
