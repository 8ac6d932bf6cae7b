// Writes the sample streams of `demo.json` that are missing, and a new copy of the live one. It changes nothing that exists.

import { sleep } from "../lib/tasks.js"
import { hasStatus } from "./server.js"
import { Stream, createFree, inHeader, producerOf } from "./stream.js"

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

  for (const sample of streams.filter(({ live }) => !live)) await createWhole(new Stream(server, bucket, sample.name), sample, signal)

  for (const sample of streams.filter(({ live }) => live)) {
    const stream = await createFree(server, bucket, sample.name, JSON.stringify(sample.attributes), signal)
    onLive(stream.name)
    await play(stream, sample, signal)
  }
}

/** The event of a step, or a copy of it for each word. @param {Step} step */
export function eventsOf({ event, split }) {
  if (!event || !split) return event ? [event] : []

  return (String(event[split]).match(/\S+\s*/g) ?? []).map((word) => ({ ...event, [split]: word }))
}

/** One request, so that a reload leaves no part of a stream. @param {Stream} stream @param {Sample} sample @param {AbortSignal} signal */
async function createWhole({ server, path }, { attributes, steps }, signal) {
  const headers = {
    "Content-Type": "application/json",
    "Stream-Attributes": inHeader(JSON.stringify(attributes)),
    ...(steps.some(({ close }) => close) && { "Stream-Closed": "true" }),
  }
  const body = JSON.stringify(steps.flatMap(eventsOf))

  await server.send({ path, method: "PUT", headers, body, isRepeatable: true }, signal).catch((error) => {
    if (!hasStatus(error, 409)) throw error
  })
}

/** @param {Stream} stream @param {Sample} sample @param {AbortSignal} signal */
async function play(stream, { steps }, signal) {
  const [{ server, path, bucket, name }, produce] = [stream, producerOf(stream, signal)]
  const append = (/** @type {unknown[]} */ events) => produce(JSON.stringify(events))
  const patch = (/** @type {object} */ attributes) => {
    const request = { path: `${encodeURIComponent(bucket)}/__ds/attributes/${name}`, method: "PATCH", body: JSON.stringify(attributes) }
    return server.send({ ...request, isRepeatable: true, outlivesPage: true }, signal)
  }
  const stop = () => patch({ status: "stopped" })
  addEventListener("pagehide", stop)
  for (const step of steps) {
    const { split, pause_ms: pauseMs, attributes, close } = step
    for (const event of eventsOf(step)) {
      await append([event])
      if (split) await sleep(WORD_PAUSE_MS, signal)
    }
    if (pauseMs) await sleep(pauseMs, signal)
    if (attributes) await patch(attributes)
    if (close) await server.send({ path, method: "POST", headers: { "Stream-Closed": "true" }, isRepeatable: true }, signal)
  }
  removeEventListener("pagehide", stop)
}
