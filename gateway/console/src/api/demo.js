// Writes the sample streams of `demo.json`, by the same rules as `ursula demo`. It changes nothing that exists.

import { sleep } from "../lib/tasks.js"
import { hasStatus } from "./server.js"
import { createFree, producerOf } from "./stream.js"

/**
 * @typedef {import("./server.js").Server} Server
 * @typedef {{ event?: Record<string, unknown>, split?: string, pause_ms?: number, attributes?: object, close?: boolean }} Step
 * @typedef {{ name: string, attributes: object, live: boolean, steps: Step[] }} Sample
 * @typedef {{ name: string, prefix: string, text: string }} Fold
 */

const WORD_PAUSE_MS = 40

/**
 * @param {Server} server
 * @param {string} bucket
 * @param {AbortSignal} signal
 * @param {(name: string) => void} onLive Called when a live stream begins.
 */
export async function writeDemo(server, bucket, signal, onLive) {
  /** @type {{ folds: Fold[], streams: Sample[] }} */
  const { folds, streams } = await server.json({ path: "console/demo.json" }, signal)
  const path = `${encodeURIComponent(bucket)}/__ds/folds`
  /** @type {{ folds: Fold[] }} */
  const present = await server.json({ path }, signal)
  for (const { name, prefix, text } of folds) {
    if (present.folds.some((fold) => fold.name === name || fold.prefix === prefix)) continue
    // Without the permission for folds, a preview still shows the state.
    await server.send({ path: `${path}/${name}`, method: "PUT", query: { prefix }, body: text }, signal).catch((error) => {
      if (!hasStatus(error, 403)) throw error
    })
  }
  for (const sample of streams.toSorted((a, b) => Number(a.live) - Number(b.live))) {
    const stream = await createFree(server, bucket, sample.name, JSON.stringify(sample.attributes), signal)
    if (sample.live) onLive(stream.name)
    await play(stream, sample, signal)
  }
}

/** @param {import("./stream.js").Stream} stream @param {Sample} sample @param {AbortSignal} signal */
async function play(stream, { live, steps }, signal) {
  const [{ server, path, bucket, name }, produce] = [stream, producerOf(stream, signal)]
  const append = (/** @type {unknown[]} */ events) => produce(JSON.stringify(events))
  const patch = (/** @type {object} */ attributes) => {
    const request = { path: `${encodeURIComponent(bucket)}/__ds/attributes/${name}`, method: "PATCH", body: JSON.stringify(attributes) }
    return server.send({ ...request, isRepeatable: true, outlivesPage: true }, signal)
  }
  const stop = () => patch({ status: "stopped" })
  if (live) addEventListener("pagehide", stop)
  for (const { event, split, pause_ms: pauseMs, attributes, close } of steps) {
    if (event && split) {
      for (const word of String(event[split]).match(/\S+\s*/g) ?? []) {
        await append([{ ...event, [split]: word }])
        if (live) await sleep(WORD_PAUSE_MS, signal)
      }
    } else if (event) await append([event])
    if (pauseMs && live) await sleep(pauseMs, signal)
    if (attributes) await patch(attributes)
    if (close) await server.send({ path, method: "POST", headers: { "Stream-Closed": "true" }, isRepeatable: true }, signal)
  }
  removeEventListener("pagehide", stop)
}
