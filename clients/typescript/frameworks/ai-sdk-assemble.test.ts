// How `ursula-client/ai-sdk` assembles answers: with the result of the SDK's own reader, and with linear work.
import assert from "node:assert/strict"
import { test } from "node:test"

import { readUIMessageStream } from "ai"
import type { UIMessage, UIMessageChunk } from "ai"
import { UrsulaChats } from "ursula-client/ai-sdk"

import { messagesOf } from "../src/integrations/ai-sdk/assemble.js"
import { question } from "./ai-sdk-world.js"
import { Server, generator, seedsOf } from "./harness.js"

const streamOf = (chunks: object[]): ReadableStream<UIMessageChunk> => (ReadableStream as any).from(chunks)

/** Chunks of parts that interleave. Most deltas and results follow their start. */
function draw(random: (limit: number) => number): UIMessageChunk[] {
  const pick = <T>(...values: T[]) => values[random(values.length)]!
  const starts = ["a", "b"].flatMap((id) => [
    { type: "text-start", id },
    { type: "reasoning-start", id },
    { type: "tool-input-start", toolCallId: id, toolName: "tool" },
  ])
  const chunk = (id = random(60) === 0 ? "unknown" : pick("a", "b")): object => {
    const providerMetadata = pick(undefined, { model: { n: random(9) } })
    if (random(4) > 0) {
      const text = { type: pick("text-delta", "reasoning-delta"), id, delta: pick("x", "y "), providerMetadata }
      return pick<object>(text, { type: "tool-input-delta", toolCallId: id, inputTextDelta: pick("[", "1,", '"z') })
    }
    return pick<object>(
      pick(...starts),
      { type: pick("start-step", "start-step", "finish-step", "abort", "text-end"), id },
      { type: "data-note", id: pick(undefined, id), data: random(9), transient: pick(undefined, true) },
      { type: "tool-output-available", toolCallId: id, output: random(9) },
      { type: pick("finish", "message-metadata"), messageMetadata: pick(undefined, { [id]: 1 }) },
      { type: "error", errorText: "broken" },
    )
  }
  const chunks = [{ type: "start", messageId: "m" }, ...starts, ...Array.from({ length: random(40) }, () => chunk())]
  return JSON.parse(JSON.stringify(chunks))
}

test("ai-sdk: an answer and its errors are those of the SDK's reader", async () => {
  for (const seed of seedsOf(150)) {
    const chunks = draw(generator(seed))
    const before: UIMessage[] = seed % 2 ? [] : [{ id: "m", role: "assistant", parts: [{ type: "text", text: "earlier" }] }]
    const given = structuredClone({ before, chunks })
    const [errors, expectedErrors]: [string[], string[]] = [[], []]
    const onError = (error: unknown) => void expectedErrors.push(String(error))
    const stream = streamOf(structuredClone(chunks))
    let expected: UIMessage | undefined
    for await (const message of readUIMessageStream({ message: structuredClone(before[0]), stream, onError })) expected = message
    const messages = await messagesOf(given, (error) => errors.push(String(error)))
    assert.deepEqual([messages, errors, given], [[expected], expectedErrors, { before, chunks }], `seed ${seed}`)
  }
})

test("ai-sdk: the backend copies and parses each character of an answer only a few times", async (t) => {
  const chats = new UrsulaChats((await Server.start(t)).url)
  const many = (make: (n: number) => object | object[]) => Array.from({ length: 300 }, (_, n) => make(n)).flat()
  const chunks = [
    { type: "tool-input-available", toolCallId: "large", toolName: "query", input: {} },
    { type: "tool-output-available", toolCallId: "large", output: many((id) => ({ id, name: "customer".repeat(40) })) },
    { type: "text-start", id: "text" },
    ...many(() => ({ type: "text-delta", id: "text", delta: "word " })),
    ...many((n) => ({ type: "source-url", sourceId: `${n}`, url: "/source" })),
    ...["a", "b"].map((toolCallId) => ({ type: "tool-input-start", toolCallId, toolName: "write" })),
    ...many((n) => ["a", "b"].map((toolCallId) => ({ type: "tool-input-delta", toolCallId, inputTextDelta: n ? "line ".repeat(20) : '"' }))),
  ]
  let work = 0
  const [{ parse }, clone] = [JSON, structuredClone]
  t.mock.method(JSON, "parse", (text: string, reviver?: never) => ((work += text.length), parse(text, reviver)))
  t.mock.method(globalThis, "structuredClone", (value: unknown) => ((work += JSON.stringify(value)?.length ?? 0), clone(value)))
  await chats.respond(question("chat", "Go"), () => streamOf(chunks))
  await chats.flush()
  assert.equal((await chats.messages("chat"))[1]?.parts.length, 304)
  const times = work / JSON.stringify(chunks).length
  assert.ok(times > 1 && times < 12, `each character was handled ${times} times`)
})
