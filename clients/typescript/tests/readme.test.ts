// The examples of the README work, one after the other, and print what it shows. The reference has every public name.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { readFileSync, readdirSync, writeFileSync } from "node:fs"
import { test } from "node:test"
import type { TestContext } from "node:test"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"

import { ursula } from "ursula-client"

import { Server } from "./lib/processes.js"

const textOf = (path: string) => readFileSync(new URL(`../${path}`, import.meta.url), "utf8")

/** Runs the examples of a document several times against one server. */
async function runExamples(t: TestContext, path: string, times: number): Promise<void> {
  const server = await Server.start(t)
  const text = textOf(path)
  const blocks = (language: string) =>
    Array.from(text.matchAll(new RegExp(`^\`\`\`${language}\\n([^]*?)^\`\`\`$`, "gm")), ([, block = ""]) => block).join(
      "",
    )
  const program = fileURLToPath(new URL("readme.mjs", import.meta.url))
  writeFileSync(program, blocks("js").replaceAll("http://127.0.0.1:4437", server.url))
  for (let n = 0; n < times; n += 1) {
    const { stdout, stderr } = await promisify(execFile)(process.execPath, [program])
    assert.equal(stdout, blocks("text output"))
    assert.equal(stderr, "")
  }
}

test("the examples of the README, twice", (t) => runExamples(t, "README.md", 2))

test("the reference has every export, method, field and error code", () => {
  const files = readdirSync(new URL("../src", import.meta.url), { recursive: true, encoding: "utf8" }).filter((name) => /^(?!integrations).*\.ts$/.test(name))
  const source = files.map((name) => textOf(`src/${name}`)).join("\n")
  const all = (text: string, pattern: RegExp) => Array.from(text.matchAll(pattern), ([, name = ""]) => name)
  const exported = all(textOf("src/index.ts") + textOf("src/find.ts"), /\{ (.*) \}/g).flatMap((names) => names.split(", "))
  const fields = exported.flatMap((name) => {
    const bodies = all(source, new RegExp(`^export (?:interface|class) ${name}\\b.*\\n([^]*?)^}`, "gm"))
    return bodies.flatMap((body) => all(body, /^ {2}(?:readonly )?(\w+)\??:/gm))
  })
  const u = ursula("http://host")
  const stream = u.stream("a")
  const objects = [u, stream, stream.writer(), stream.state(() => 0, 0), u.subscription("a"), stream.read(), stream.follow()]
  const methods = objects.flatMap((object) => Object.getOwnPropertyNames(Object.getPrototypeOf(object)))
  const codes = all(source, /new UrsulaError\("(\w+)"/g)
  assert.ok(fields.includes("maxSnapshots") && methods.includes("appendMany") && codes.includes("tls"))
  const documented = new Set(all(textOf("REFERENCE.md"), /`([^`]+)`/g).flatMap((code) => code.split(/\W+/)))
  const names = [...exported, ...fields, ...methods, ...codes]
  assert.deepEqual(names.filter((name) => name !== "constructor" && !documented.has(name)), [])
})
