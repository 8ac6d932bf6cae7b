// The recipe for access tokens in TypeScript.
import assert from "node:assert/strict"
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"

import { ursula } from "ursula-client"

import { Key, Program, Server, shared, target } from "./harness.js"

test("react: the token of the guide permits only the streams of its user", async (t) => {
  const [folder, key] = [mkdtempSync(join(target, "token-")), new Key(t)]
  t.after(() => rmSync(folder, { recursive: true }))

  const [, code] = /^```ts\n([^]*?)^```$/m.exec(readFileSync(join(shared, "../../docs/operate/security.md"), "utf8"))!
  writeFileSync(join(folder, "token.ts"), `${code}console.log(await tokenFor("ada"))`)
  copyFileSync(key.path, join(folder, "backend.pem"))
  const token = (await new Program(t, ["token.ts"], { cwd: folder }).endsWith(0)).trim()

  const client = ursula((await Server.start(t, {}, key.flags)).url, { token })
  await client.stream("user/ada/chat").append(1)
  await assert.rejects(client.stream("user/adam/chat").append(1), { code: "forbidden" })
})
