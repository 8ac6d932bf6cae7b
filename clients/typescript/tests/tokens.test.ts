// When a client replaces the token of its function, by the claims of the token and whatever the local clock says.
import assert from "node:assert/strict"
import { test } from "node:test"
import type { TestContext } from "node:test"
import { setImmediate as nextTurn } from "node:timers/promises"

import { ursula } from "ursula-client"

/** For a request at each of these seconds, the number of the token that it has. */
async function tokensAt(t: TestContext, seconds: number[], claimsOf: (now: number, call: number) => unknown) {
  let now = 0
  t.mock.method(Date, "now", () => now * 1000)
  let calls = 0
  const token = async () => {
    calls += 1
    const claims = JSON.stringify(await claimsOf(now, calls))
    return `header.${Buffer.from(claims).toString("base64url")}.${calls}`
  }
  const used: number[] = []
  const answer: typeof fetch = async (url, init) => {
    if (String(url).endsWith("/health")) return new Response("ok")

    used.push(Number(new Headers(init?.headers).get("authorization")?.split(".")[2]))
    return new Response(null, { status: 204 })
  }
  const stream = ursula("http://host", { token, fetch: answer }).stream("a")
  for (now of seconds) {
    await stream.delete()
    await nextTurn()
  }
  return used
}

for (const skew of [0, -7200, 7200]) {
  test(`a token is replaced in its last minute if the clock of its issuer differs by ${skew} s`, async (t) => {
    const used = await tokensAt(t, [0, 500, 530, 550, 551, 5000], (now) => ({ iat: now + skew, exp: now + skew + 600 }))
    assert.deepEqual(used, [1, 1, 1, 1, 2, 3])
  })
}

test("a token whose end is unknown stays until it is refused", async (t) => {
  for (const claims of [null, {}, { exp: "soon" }, { exp: -1 }]) {
    assert.deepEqual(await tokensAt(t, [0, 10, 5000, 5001], () => claims), [1, 1, 1, 1])
  }
})

test("an early call that fails is repeated later", async (t) => {
  const claimsOf = (now: number, call: number) => (call === 2 ? assert.fail("down") : { exp: now + 30 })
  assert.deepEqual(await tokensAt(t, [0, 16, 17, 18, 24, 25], claimsOf), [1, 1, 1, 1, 1, 3])
})
