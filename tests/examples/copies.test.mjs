// Text that stands in two places is the same in both. These tests need no installation and no server.
// With URSULA_UPDATE_DOCS=1, they first copy the files of the examples into the guides.
import assert from "node:assert/strict"
import { existsSync, readdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"

import { BLOCK, GUIDES, ROOT, blocks, commandInRoot, read } from "./documents.mjs"

/** The first line of a block of code: `// NAME` for a whole file, or `// from NAME` for consecutive lines of it. */
const HEADER = /^(?:\/\/|#|<!--) (from )?(\S+)(?: -->)?\n/
const NOT_CODE = ["sh", "text output"]
/** Variants that only a guide has. `tests/tests/tree/documents/coverage.txt` names their tests. */
const ONLY_IN_GUIDES = ["editor/tiptap.jsx", "editor/tiptap.html", "editor/lexical.jsx"]

test("each example has a guide", () => {
  const entries = readdirSync(join(ROOT, "examples"), { withFileTypes: true })
  const folders = entries.filter((entry) => entry.isDirectory() && !entry.name.startsWith("."))

  assert.deepEqual(folders.map((folder) => folder.name).toSorted(), Object.keys(GUIDES))
})

for (const [example, guide] of Object.entries(GUIDES)) {
  test(`${guide} shows the files of its example`, () => {
    const updated = read(guide).replace(BLOCK, (block, language, text) => {
      if (NOT_CODE.includes(language)) return block
      return `\`\`\`${language}\n${textFromFile(example, text)}\`\`\``
    })
    if (process.env.URSULA_UPDATE_DOCS) writeFileSync(join(ROOT, guide), updated)

    assert.equal(read(guide), updated)
  })

  test(`${guide} begins with the command of the list of examples`, () => {
    const [command] = blocks(guide, "sh")

    assert.equal(command.trim(), commandInRoot(example))
  })
}

// Each folder must work alone, so these files are copies.
for (const name of ["preflight.mjs", "preflight.py", "background.py"]) {
  test(`all examples with ${name} have the same`, () => {
    const paths = Object.keys(GUIDES).map((example) => `examples/${example}/${name}`)
    const [first, ...others] = paths.filter((path) => existsSync(join(ROOT, path)))

    assert.ok(others.length > 0)
    for (const other of others) assert.equal(read(other), read(first), `${other} differs from ${first}`)
  })
}

// npm drops the `::path:` of a Git URL when it resolves a branch or a tag, so the root needs a package of its own.
test("the package in the root describes the TypeScript client", () => {
  const root = JSON.parse(read("package.json"))
  const client = JSON.parse(read("clients/typescript/package.json").replaceAll('"./dist/', '"./clients/typescript/dist/'))

  for (const field of ["name", "version", "license", "sideEffects", "engines", "exports", "dependencies", "peerDependencies", "peerDependenciesMeta"]) {
    assert.deepEqual(root[field], client[field], `"${field}" of package.json differs from that of clients/typescript`)
  }
  for (const file of client.files) assert.ok(root.files.includes(`clients/typescript/${file}`), `package.json lacks ${file}`)
})

/**
 * What a block must have, by the file that its first line names.
 * @param {string} example
 * @param {string} text
 * @returns {string}
 */
function textFromFile(example, text) {
  const [header, isExcerpt, name] = HEADER.exec(text) ?? assert.fail(`this block names no file:\n${text}`)
  if (ONLY_IN_GUIDES.includes(`${example}/${name}`)) return text

  const file = read(`examples/${example}/${name}`)
  if (!isExcerpt) return header + file

  const excerpt = text.slice(header.length)
  assert.ok(`\n${file}`.includes(`\n${excerpt}`), `examples/${example}/${name} lacks these lines:\n${excerpt}`)
  return text
}
