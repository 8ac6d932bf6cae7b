// Documents after `ursula stream export` and `import`.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { before, suite, test } from "node:test"
import { promisify } from "node:util"

import { YjsProvider, readHistory } from "ursula-client/yjs"
import type { YjsHistory } from "ursula-client/yjs"
import * as Y from "yjs"

import { Server, clientOf, eventually, freshName, program, suiteOwner } from "./lib/processes.js"

const TEXT = "Typed letter by letter, with a snapshot after every tenth."

function textsOf(history: YjsHistory): string[] {
  return history.versions.map((_, version) => history.at(version).getText("body").toString())
}

suite("yjs: export and import", () => {
  const owner = suiteOwner()
  let server: Server

  before(async () => {
    server = await Server.start(owner)
  })

  async function run(command: string[], input = ""): Promise<string> {
    const running = promisify(execFile)(program(), ["stream", ...command, "--url", server.url])
    running.child.stdin?.end(input)
    return (await running).stdout
  }

  for (const keepsHistory of [true, false]) {
    test(`a copy has the text and the history of its source, with keepsHistory: ${keepsHistory}`, async () => {
      const [client, from, to] = [clientOf(server), `${freshName()}/`, `${freshName()}/`]
      const editor = new YjsProvider(client, `${from}note`, new Y.Doc(), { keepsHistory, compactEvery: 10 })
      await editor.loaded
      const body = editor.doc.getText("body")
      for (const letter of TEXT) {
        body.insert(body.length, letter)
        await editor.flush()
      }
      await eventually(async () => (await client.stream(`${from}note`).info()).snapshot !== undefined, "a snapshot")
      await editor.destroy()

      await run(["import", "--as", to], await run(["export", "--prefix", from]))
      const copy = new YjsProvider(client, `${to}note`, new Y.Doc(), { keepsHistory })
      await copy.loaded
      const text = copy.doc.getText("body").toString()
      await copy.destroy()
      assert.equal(text, TEXT)
      const history = await readHistory(client, `${to}note`)
      assert.equal(history.isComplete, keepsHistory)
      const texts = textsOf(history)
      assert.deepEqual(texts, textsOf(await readHistory(client, `${from}note`)))
      // A snapshot also has the stored edits that its editor has not read back yet, and later versions build on it.
      const first = keepsHistory ? 1 : (texts[0]?.length ?? 0)
      const typed = Array.from(TEXT, (_, last) => TEXT.slice(0, Math.max(last + 1, first)))
      assert.deepEqual(texts, keepsHistory ? typed : typed.slice(-texts.length))
    })
  }
})
