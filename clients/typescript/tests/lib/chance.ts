// What the model tests draw from: seeds, random numbers and faults of the proxy.
import type { Fault } from "./processes.js"

export { generator, seedsOf } from "../../../testing/node/kit.mts"

export const refusal = (code: string, retry: string) => ({ error: { code, message: code, retry } })
export const FAULTS: Fault[] = [
  { fault: "delay", delay_ms: 40 },
  { fault: "drop-before" },
  { fault: "drop-after" },
  { fault: "duplicate", delay_ms: 30 },
  { fault: "cut", bytes: 250 },
  { fault: "status", status: 503, body: refusal("unavailable", "later") },
  { fault: "status", status: 401, body: refusal("token_expired", "no") },
  { fault: "status-after", status: 502, body: "<html>" },
]
/** The faults that a call survives in any order. Two refused tokens in a row end it. */
export const TRANSIENT = FAULTS.filter(({ status }) => status !== 401)
