// Writes the streams of the demo at once, for tests that only look at them.

import { readFileSync } from "node:fs"
import { eventsOf as eventsOfStep } from "../../src/api/demo.js"

const { folds, streams } = JSON.parse(readFileSync(new URL("../../src/demo.json", import.meta.url), "utf8"))

export const ORDER = "demo/orders/1042"
export const RUN = "demo/runs/support"

/** The events that the demo writes to a stream. */
export function eventsOf(name) {
  return streams.find((stream) => stream.name === name).steps.flatMap(eventsOfStep)
}

export async function writeSamples(dev) {
  for (const { name, prefix, text } of folds) await dev.send("PUT", `__ds/folds/${name}?prefix=${prefix}`, text)
  for (const { name, attributes, steps } of streams) {
    await dev.create(name, eventsOf(name), { "Stream-Attributes": JSON.stringify(attributes) })
    if (steps.at(-1).close) await dev.close(name)
  }
}
