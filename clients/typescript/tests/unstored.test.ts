// A program learns of every message that is not stored, and hears nothing of failures that it has looked at.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import { Server, clientOf, freshName, runProgram, suiteOwner } from "./lib/processes.js"

/** Goes on after the warning. */
const LATE = `const w = closed.writer(), appended = w.append(1), { warn } = console
  await new Promise((resolve) => (console.warn = (text) => resolve(warn(text))))`
const EDIT = `const doc = new (await import("yjs")).Doc(), edit = () => doc.getText().insert(0, "a")
  const provider = new (await import("ursula-client/yjs")).YjsProvider(u, "closed", doc)
  doc.on("update", () => provider.disconnect())
  doc.on("update", () => provider.awareness.destroy())`

suite("messages that are not stored", () => {
  const owner = suiteOwner()
  let server: Server

  before(async () => {
    server = await Server.start(owner)
    await clientOf(server).stream("closed").writer().finish()
  })

  const run = (code: string) =>
    runProgram(`const u = ursula("${server.url}"), closed = u.stream("closed"), open = u.stream("${freshName()}")\n${code}`)

  const reported: [string, string, number, RegExp][] = [
    ["a refused message", `const w = closed.writer("a"); w.append(1); w.append(2)`, 1, /not stored.*2 messages.*closed/],
    ["a refused append of a stream", "closed.append(1)", 1, /stream_closed/],
    ["an exception", `open.writer().append(1); throw new Error("boom")`, 1, /^(?=[^]*not stored)(?=[^]*Error: boom)/],
    ["an exit", "open.writer().appendMany([1, 2, 3]); process.exit(7)", 7, /not stored.*3 messages/],
    ["an exit before a conditional append", `open.append(1, { ifMatch: "start" }); process.exit(0)`, 1, /not stored/],
    ["an exit with 0", "open.writer().append(1); process.exit(0)", 1, /not stored/],
    ["a loss beside the code of the program", "closed.writer().append(1); process.exitCode = 3", 3, /not stored/],
    ["a failure that a late flush gets", `${LATE}; await w.flush().catch(() => {})`, 0, /not stored/],
    ["a failure that is awaited late", `${LATE}; await appended.catch(() => {})`, 0, /not stored/],
    ["the edits of a document", `${EDIT}; await provider.loaded; edit()`, 1, /not stored.*closed/],
  ]
  for (const [name, code, status, words] of reported) {
    test(`reports ${name}`, async () => {
      const result = await run(code)
      assert.match(result.stderr, words)
      assert.ok(result.stderr.split("not stored").length <= 2, "once")
      assert.equal(result.status, status)
    })
  }

  const silent = {
    "a stored message": "open.writer().append(1)",
    "an awaited failure": "try { await closed.writer().append(1) } catch { process.exit(0) }",
    "a failure with a handler": "closed.writer().append(1).catch(() => {})",
    "a failed flush": "const w = closed.writer(); w.append(1); await w.flush().catch(() => {})",
    "a handled append of a stream": "await closed.append(1).catch(() => {})",
    "a writer that its signal stops": `const stop = new AbortController()
      const w = open.writer("w", { signal: stop.signal })
      await w.append(1); w.append(2); await null; w.append(3); stop.abort()`,
  }
  for (const [name, code] of Object.entries(silent)) {
    test(`says nothing of ${name}`, async () => assert.deepEqual(await run(code), { status: 0, stdout: "", stderr: "" }))
  }
})
