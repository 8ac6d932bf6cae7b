// What the model tests draw from: seeds, random numbers and faults of the proxy.
import type { Fault } from "./processes.js"

export const refusal = (code: string, retry: string) => ({ error: { code, message: code, retry } })
export const FAULTS: Fault[] = [
  { fault: "delay", delay_ms: 40 },
  { fault: "drop-before" },
  { fault: "drop-after" },
  { fault: "duplicate" },
  { fault: "cut", bytes: 250 },
  { fault: "status", status: 503, body: refusal("unavailable", "later") },
  { fault: "status", status: 401, body: refusal("token_expired", "no") },
  { fault: "status-after", status: 502, body: "<html>" },
]
/** The faults that a call survives in any order. Two refused tokens in a row end it. */
export const TRANSIENT = FAULTS.filter(({ status }) => status !== 401)

/** The seeds from 1 to URSULA_SEEDS, or only URSULA_SEED. */
export function seedsOf(byDefault: number): number[] {
  const { URSULA_SEED: only, URSULA_SEEDS: count = byDefault } = process.env
  return only ? [Number(only)] : Array.from({ length: Number(count) }, (_, n) => n + 1)
}

/** Whole numbers below a limit, from a linear congruential generator. */
export function generator(seed: number): (limit: number) => number {
  let state = Math.imul(seed, 0x9e3779b1)
  return (limit) => Math.floor((((state = Math.imul(state, 1664525) + 1013904223) >>> 0) / 2 ** 32) * limit)
}
