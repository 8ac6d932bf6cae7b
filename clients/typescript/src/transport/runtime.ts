// What differs between Node, browsers and workerd.

interface Globals {
  process?: { versions?: { node?: string }; getBuiltinModule?(name: string): unknown }
  Deno?: { unrefTimer?(id: number): void }
  WebSocketPair?: new () => { 0: WebSocket }
  setImmediate?: (callback: () => void) => unknown
}

/** Taken early, so that appends go on while a test of the program fakes the timers. */
const { process, setImmediate } = globalThis as Globals

/**
 * Whether this is workerd, the runtime of Cloudflare Workers. It ties I/O to the incoming request that began it, and
 * cancels a request that waits for the I/O of another. So the callers of a client must not wait for each other.
 */
export function isolatesRequests(): boolean {
  return "WebSocketPair" in globalThis
}

/** Returns a function that tells whether its caller runs in the same incoming request of workerd. Elsewhere it always does. */
export function sameRequest(): () => boolean {
  const { WebSocketPair } = globalThis as Globals
  if (!WebSocketPair) return () => true

  // workerd gives a request no identity, but refuses it the I/O objects of other requests. This one connects to nothing.
  const owned = new WebSocketPair()[0]
  return () => {
    try {
      return owned.readyState !== undefined
    } catch {
      return false
    }
  }
}

/** A module of Node, without an import that a bundler would follow. Nothing in a browser. */
export function builtin<Module>(name: string): Module | undefined {
  return process?.getBuiltinModule?.(name) as Module | undefined
}

/** Lets the process end before this timeout. */
export function unref(timeout: number | { unref?(): unknown }): void {
  if (typeof timeout === "number") (globalThis as Globals).Deno?.unrefTimer?.(timeout)
  else timeout.unref?.()
}

/** Calls back after the timers and sockets that are ready now. A page cannot wait for these: it may be closing. */
export function afterReadyEvents(callback: () => void): void {
  if (setImmediate && process?.versions?.node) setImmediate(callback)
  else queueMicrotask(callback)
}

/** Not `randomUUID`, which browsers offer to pages over HTTPS only. */
export function randomName(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("")
}
