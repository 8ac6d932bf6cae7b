// A second copy of the package, as a framework makes one when it bundles pages and routes apart.
import { cpSync, mkdtempSync, rmSync } from "node:fs"
import { fileURLToPath } from "node:url"

const built = fileURLToPath(new URL("../../dist", import.meta.url))

/** Inside the package, so that the copy finds the same dependencies. */
export const COPY = mkdtempSync(fileURLToPath(new URL("../copy-", import.meta.url)))

cpSync(built, COPY, { recursive: true, filter: (path) => !/\/cjs$|\.map$|\.d\.ts$/.test(path) })
process.once("exit", () => rmSync(COPY, { recursive: true }))

export const copy: typeof import("ursula-client") & typeof import("ursula-client/find") & typeof import("ursula-client/yjs") = {
  ...(await import(`${COPY}/index.js`)),
  ...(await import(`${COPY}/find.js`)),
  ...(await import(`${COPY}/yjs.js`)),
}
