// The hedge delay and the budget, in simulated time.
import assert from "node:assert/strict"
import { test } from "node:test"

import { BURST, HedgePolicy } from "../dist/transport/hedge-policy.js"
import { generator, seedsOf } from "./lib/chance.js"

const TICK_MS = 50

test("the delay rises with the first slow answers, and falls again", () => {
  const policy = new HedgePolicy()
  assert.equal(policy.delayMs(0), 2000)
  policy.onAnswer(5, 0)
  assert.equal(policy.delayMs(0), 750)
  policy.onAnswer(3000, 3000)
  assert.ok(policy.delayMs(3000) > 3000)
  assert.equal(policy.delayMs(30_000), 750)
})

test("a server that slows down or stops gets at most 10 % more requests", () => {
  for (const seed of seedsOf(30)) {
    const random = generator(seed)
    const policy = new HedgePolicy()
    const waiting = new Set<{ sentAt: number; copiedAt: number; answerAt: number }>()
    let requests = 0
    let copies = 0
    let latencyMs = 5
    for (let now = 0; requests < 1000; now += TICK_MS) {
      if (random(60) === 0) latencyMs = [5, 300, 2000, 50_000][random(4)]!
      for (let n = random(4); n > 0; n -= 1) {
        requests += 1
        policy.onRequest()
        waiting.add({ sentAt: now, copiedAt: now, answerAt: now + latencyMs + random(latencyMs) })
      }
      for (const request of waiting) {
        if (request.answerAt <= now) {
          policy.onAnswer(now - request.sentAt, now)
          waiting.delete(request)
        } else if (now - request.copiedAt >= policy.delayMs(now) && policy.trySpend(request.copiedAt, now)) {
          request.copiedAt = now
          copies += 1
        }
      }
    }
    assert.ok(copies <= requests / 10, `URSULA_SEED=${seed}: ${copies} copies`)
  }
})

test("thousands of readers leave a dead gateway within two seconds, also with an empty budget", () => {
  for (const seed of seedsOf(30)) {
    const random = generator(seed)
    const policy = new HedgePolicy()
    for (let n = random(BURST + 1); n > 0; n -= 1) policy.trySpend(0, 0)
    let silent = Array.from({ length: 5000 }, () => -random(500))
    for (let now = 0; now <= 2000; now += TICK_MS) {
      const before = silent.length
      silent = silent.filter((since) => now - since < 1500 || !policy.trySpend(since, now))
      if (silent.length < before) policy.onEvidence(now + random(TICK_MS))
    }
    assert.equal(silent.length, 0, `URSULA_SEED=${seed}`)
  }
})
