// What the documents say about the examples: their blocks, their commands and their output.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"

export const ROOT = fileURLToPath(new URL("../..", import.meta.url))

/** @type {Record<string, string>} The guide of each example. */
export const GUIDES = {
  "agent-log": "docs/guides/agent-log.md",
  chat: "docs/guides/chat.md",
  "durable-run": "docs/guides/durable-runs.md",
  editor: "docs/guides/editor.md",
  "react-chat": "docs/guides/react-chat.md",
  replay: "docs/guides/replay.md",
}

export const BLOCK = /^```([^\n]+)\n([^]*?)^```$/gm

/** @param {string} path relative to the root of the repository */
export function read(path) {
  return readFileSync(join(ROOT, path), "utf8")
}

/**
 * @param {string} document
 * @param {string} language
 * @returns {string[]}
 */
export function blocks(document, language) {
  const matches = [...read(document).matchAll(BLOCK)]
  return matches.filter((match) => match[1] === language).map((match) => match[2])
}

/**
 * The command that starts an example in its own folder.
 * @param {string} example
 */
export function commandInFolder(example) {
  const [command] = blocks(`examples/${example}/README.md`, "sh")
  return command.trim()
}

/**
 * The command that starts an example in the root of a checkout.
 * @param {string} example
 */
export function commandInRoot(example) {
  const row = new RegExp(`^\\| \\[.*\\]\\(${example}/README.md\\) \\|.*\\| \`(.*)\` \\|$`, "m").exec(read("examples/README.md"))
  assert.ok(row, `examples/README.md lists ${example}`)
  return row[1]
}

/**
 * All output that the guide of an example shows.
 * @param {string} example
 */
export function shownOutput(example) {
  return blocks(GUIDES[example], "text output").join("")
}
