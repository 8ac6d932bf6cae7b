// Compiles one file of this folder, with the files that it imports, into `target`. Packages and `clients/testing` stay imports.
import { mkdirSync, renameSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"

import { buildSync } from "esbuild"

// Tests are compiled together with this file, and then run from `target`.
const folder = fileURLToPath(new URL(".", import.meta.url)).replace(/target\/$/, "")

/** Returns the path of the result. */
export function compile(name) {
  const outfile = `${folder}target/${name.replace(/\.tsx?$/, "")}.js`
  const { outputFiles } = buildSync({
    entryPoints: [folder + name],
    outfile,
    bundle: true,
    packages: "external",
    external: [join(folder, "../../testing/*")],
    platform: "node",
    format: "esm",
    target: "node26",
    jsx: "automatic",
    sourcemap: "inline",
    tsconfigRaw: { compilerOptions: { useDefineForClassFields: false } },
    write: false,
  })
  mkdirSync(`${folder}target`, { recursive: true })
  writeFileSync(`${outfile}.${process.pid}`, outputFiles[0].contents)
  renameSync(`${outfile}.${process.pid}`, outfile)
  return outfile
}
