// The plan of the source: each folder uses only those before it, no files form a circle, and no loose file lies at the top.
import assert from "node:assert/strict"
import { readFileSync, readdirSync } from "node:fs"
import { dirname, join } from "node:path"
import { test } from "node:test"
import { fileURLToPath } from "node:url"

const HANDLES = ["client.ts", "stream.ts", "subscription.ts"]
const ENTRIES = ["index.ts", "find.ts", "yjs.ts", "ag-ui.ts", "ai-sdk.ts", "claude.ts", "react.ts"]
/** The names at the top of the source. Each row uses only itself and the rows before it. */
const LAYERS = [
  ["transport"],
  ["write"],
  ["read"],
  ["admin"],
  ["work"],
  HANDLES,
  ["integrations"],
  ENTRIES,
  ["missing-if-install-scripts-were-ignored"],
]

const source = fileURLToPath(new URL("../src", import.meta.url))
const files = readdirSync(source, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".ts"))
const imports = new Map(files.map((file) => [file, importsOf(file)]))

/** The files that a file needs. Any file may name the types of the handles. */
function importsOf(file: string): string[] {
  const text = readFileSync(join(source, file), "utf8")
  const found = text.matchAll(/(^import type [^"]*|\bfrom |\bimport[ (])"(\.[^"]*)\.js"/gm)

  return Array.from(found).flatMap(([, start = "", path]) => {
    const imported = join(dirname(file), `${path}.ts`)
    return start.startsWith("import type") && HANDLES.includes(imported) ? [] : [imported]
  })
}

function layerOf(file: string): number {
  return LAYERS.findIndex((names) => names.includes(file.split("/")[0]!))
}

test("the top of the source has only the folders, the handles and the entries", () => {
  assert.deepEqual(readdirSync(source).sort(), LAYERS.flat().sort())
})

test("each folder uses only those before it", () => {
  assert.ok(imports.get("client.ts")?.includes("transport/http.ts"))

  for (const [file, imported] of imports) {
    assert.deepEqual(imported.filter((other) => layerOf(other) > layerOf(file)), [], `what ${file} must not import`)
  }
})

test("no files import each other in a circle", () => {
  const checked = new Set<string>()
  const visit = (file: string, path: string[]) => {
    assert.ok(!path.includes(file), [...path.slice(path.indexOf(file)), file].join(" -> "))
    if (checked.has(file)) return

    for (const next of imports.get(file)!) visit(next, [...path, file])
    checked.add(file)
  }

  for (const file of files) visit(file, [])
})
