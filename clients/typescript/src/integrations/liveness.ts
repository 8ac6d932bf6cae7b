// How the framework modules have a killed run marked as failed. The timer names the run, so a final status cancels it.

import type { Stream } from "../stream.js"
import { sources } from "../transport/sources.js"
import { attributes, updateAttributes } from "../write/attributes.js"
import { Keepalive, RUN_PATIENCE_MS } from "../write/keepalive.js"
import type { Target } from "../write/target.js"
import { isAbandoned } from "./labels.js"

/** The server can overlook an outage of up to 2 s, which must fit between a missed renewal and the deadline. */
const IDLE_MS_MIN = 3000

/** Begins the renewals for a run, after its `status` and `run` are in the attributes. Never waits or throws. */
export function keepAlive(stream: Stream<any, any>, run: unknown, idleMs: number, after?: Promise<void>): Keepalive {
  const keepalive = new Keepalive(sources.get(stream) as Target, {
    timer: { idleMs: Math.max(idleMs, IDLE_MS_MIN), while: { status: "running", run: run ?? null } },
    revive: (signal) => revive(stream, run, signal),
  })
  keepalive.startIfPossible(after)
  return keepalive
}

/** Gives a handle the patience of a run. Otherwise one heartbeat during an outage would end the run. */
export function extendPatience(stream: Stream<any, any>): void {
  const source = sources.get(stream)!
  source.patienceMs = source.http.options.patienceMs ?? RUN_PATIENCE_MS
}

/** The patch is conditional, so it overwrites neither a final status nor a later run. */
async function revive(stream: Stream<any, any>, run: unknown, signal: AbortSignal): Promise<boolean> {
  const present = await attributes(stream, { signal })
  if (!isAbandoned(present.attributes, run)) return false
  await updateAttributes(stream, { status: "running", error: null }, { ifMatch: present.etag, signal })
  return true
}
