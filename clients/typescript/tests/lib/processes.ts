// What the tests of the library share: the servers of `clients/testing/node`, clients, names and vectors.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { once } from "node:events"
import { readFileSync } from "node:fs"
import { createServer } from "node:net"
import type { AddressInfo } from "node:net"
import { join } from "node:path"
import { fileURLToPath } from "node:url"

import { ursula } from "ursula-client"
import type { ClientOptions, Ursula } from "ursula-client"

import { PATIENCE_MS } from "../../../testing/node/processes.mts"

export * from "../../../testing/node/processes.mts"
export * from "../../../testing/node/proxies.mts"
export * from "../../../testing/node/servers.mts"

/** Files that all clients share. */
export const shared = fileURLToPath(new URL("../../../testing", import.meta.url))

/** The content of a file of shared cases. */
export function vectors(name: string): any {
  return JSON.parse(readFileSync(join(shared, "vectors", `${name}.json`), "utf8"))
}

/** Runs a module that has imported the library, in a process of its own. */
export function runProgram(code: string): Promise<{ status: unknown; stdout: string; stderr: string }> {
  const args = ["--input-type=module", "-e", `import { ConflictError, ursula } from "ursula-client"\n${code}`]
  const options = { cwd: fileURLToPath(new URL("../..", import.meta.url)), timeout: PATIENCE_MS }
  return new Promise((resolve) => {
    execFile(process.execPath, args, options, (error, stdout, stderr) => {
      resolve({ status: error ? (error.code ?? error.signal) : 0, stdout, stderr })
    })
  })
}

let names = 0

/** A name that no other test uses. */
export function freshName(name = "test"): string {
  names += 1
  return `${name}/${process.pid}-${names}`
}

/** A client whose retries are fast enough for tests. */
export function clientOf({ url }: { url: string }, options: ClientOptions = {}): Ursula {
  return ursula(url, options)
}

/** A `fetch` that has no stream for the body, and resolves only when the response is complete. It notes each status. */
export function bufferedFetch(body: null | undefined, statuses: number[] = []): typeof fetch {
  return async (url, init) => {
    const response = await fetch(url, init)
    await response.clone().arrayBuffer()
    statuses.push(response.status)
    return Object.defineProperty(response, "body", { value: body })
  }
}

/** Creates a subscription. */
export async function subscribe({ url }: { url: string }, id: string, subscription: object): Promise<void> {
  const address = `${url}/v1/stream/__ds/subscriptions/${id}`
  const response = await fetch(address, { method: "PUT", body: JSON.stringify(subscription) })
  assert.equal(response.status, 201, await response.text())
}

/** Pushes a built-in fold for streams with a prefix. */
export async function pushFold({ url }: { url: string }, prefix: string, fold: string): Promise<void> {
  const address = `${url}/v1/stream/__ds/folds/${prefix.replaceAll("/", "-")}?prefix=${prefix}`
  const response = await fetch(address, { method: "PUT", body: fold })
  assert.equal(response.status, 201, await response.text())
}

/** A port where nothing listens. */
export async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1")
  await once(server, "listening")
  const { port } = server.address() as AddressInfo
  server.close()
  await once(server, "close")
  return port
}
