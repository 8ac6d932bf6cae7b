// Traces that do not end with a plain answer: failures, cancellations, approvals, structured answers and images.

import assert from "node:assert/strict"
import { test } from "node:test"

import { runOf } from "../../src/run/formats.js"
import { traceAttributesOf } from "../../src/run/traces.js"
import { eventually } from "../lib/server.js"
import { NAME, chat, requestOf, say, span } from "../lib/support.js"
import { entriesOf } from "../lib/traces.js"
import { PIXEL } from "../lib/transcripts.js"

const QUESTION = say("user", "Where is my kettle?")
const PHOTO = { type: "blob", mime_type: "image/png", content: PIXEL }
const SILENT_CALL = { "gen_ai.operation.name": "chat" }

function agent(messages, more) {
  return { "gen_ai.operation.name": "invoke_agent", "pydantic_ai.all_messages": messages, ...more }
}

function tool(name, more) {
  return { "gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": name, "gen_ai.tool.call.id": name, ...more }
}

function calling(name) {
  return { role: "assistant", parts: [{ type: "tool_call", id: name, name, arguments: { city: "Wien" } }] }
}

function throwing(type, given) {
  const exception = { "exception.type": type, "exception.stacktrace": "NoneType: None\n" }
  const attributes = Object.entries(exception).map(([key, stringValue]) => ({ key, value: { stringValue } }))
  return { ...given, events: [{ name: "exception", attributes }] }
}

function send(dev, spans) {
  return dev.send("POST", "__ds/otlp/v1/traces", requestOf(spans), { "Content-Type": "application/json" })
}

export function outcomeTests(stage) {
  /** Also checks that the console and the server agree about the attributes. */
  async function open(t, spans) {
    const scene = await stage(t).start()
    await send(scene.dev, spans)
    const attributes = traceAttributesOf(runOf(entriesOf([JSON.parse(requestOf(spans))])))
    const { text } = await scene.dev.send("GET", `__ds/attributes/${NAME}`)
    assert.deepEqual(attributes, JSON.parse(text))
    await scene.tab.open(NAME)
    return { ...scene, attributes, shown: scene.page.locator(".conversation") }
  }

  test("a run whose first call fails shows its question, and does not blame the settings", async (t) => {
    const question = say("user", "Why?", { type: "text", content: "A policy. ".repeat(300) })
    const { tab, attributes, shown } = await open(t, [
      span(2, 1, "call", [1, 2], SILENT_CALL, "overloaded"),
      span(1, 0, "main", [0, 3], agent([question]), "overloaded"),
    ])
    assert.equal(attributes.title, "Why?")
    await tab.sees(/Why\?[^]*overloaded/, shown)
    assert.doesNotMatch(await shown.innerText(), /not recorded/)
  })

  test("a cancelled run says so after its half answer", async (t) => {
    const { tab, page, shown } = await open(t, [
      span(2, 1, "call", [1, 2], chat([QUESTION], [say("assistant", "It is in")])),
      span(1, 0, "main", [0, 3], agent([QUESTION])),
    ])
    await tab.sees("was cancelled", page.locator(".cause"))
    await tab.sees(/main\s*cancelled[^]*It is in[^]*was cancelled before it had a result/, shown)
  })

  test("the next error is the crash, and not the call that it has cancelled", async (t) => {
    const { tab, page, shown } = await open(t, [
      throwing("CancelledError", span(2, 1, "slow", [1, 4], tool("slow"), "stopped")),
      throwing("KeyError", span(3, 1, "track", [2, 3], tool("track"), "no such order")),
      span(1, 0, "main", [0, 5], agent([QUESTION]), "no such order"),
    ])
    await tab.sees(/slow\s*cancelled/, shown)
    await page.keyboard.press("e")
    await tab.sees(/track\s*failed[^]*no such order/, page.locator(".turn.current"))
  })

  test("a folded call shows that its sub-agent has crashed, and a structured answer is a message", async (t) => {
    const { tab, page, shown } = await open(t, [
      span(3, 2, "call", [1, 2], SILENT_CALL, "overloaded"),
      span(2, 1, "ask", [1, 3], tool("ask", { "gen_ai.tool.call.result": "no data" })),
      span(4, 1, "call", [4, 5], chat([QUESTION], [calling("final_result")])),
      span(1, 0, "main", [0, 6], agent([QUESTION], { final_result: { city: "Wien" } })),
    ])
    await tab.sees("1 failed", page.locator(".turn.tool"))
    await tab.sees(/assistant[^]*Wien/, shown)
  })

  test("a call that waits for approval is deferred, and the run that resumes it is in order", async (t) => {
    const { dev, tab, page, shown } = await open(t, [
      span(2, 1, "call", [1, 2], chat([QUESTION], [calling("refund"), calling("mail")])),
      span(3, 1, "refund", [3, 4], tool("refund", { "pydantic_ai.tool.deferral.name": "ApprovalRequired" })),
      throwing("langgraph.errors.GraphInterrupt", span(4, 1, "mail", [3, 4], tool("mail"))),
      span(1, 0, "main", [0, 5], { "session.id": "chat" }),
    ])
    await tab.sees(/refund\s*deferred[^]*mail\s*deferred/, shown)
    const result = { role: "tool", parts: [{ type: "tool_call_response", id: "refund", response: "paid" }] }
    const traceId = "7".repeat(32)
    const resumed = [
      span(2, 1, "refund", [7, 8], tool("refund", { "gen_ai.tool.call.result": "paid" })),
      span(3, 1, "call", [9, 10], chat([QUESTION, calling("refund"), result], [say("assistant", "Done.")])),
      span(1, 0, "main", [6, 11], { "session.id": "chat" }),
    ].map((one) => Object.assign(one, { traceId }))
    await send(dev, resumed)
    const titles = page.locator(".turn .turn-title")
    const shows = (...expected) => eventually(async () => assert.deepEqual(await titles.allInnerTexts(), expected))
    await tab.open(`traces/${traceId}`)
    await shows("user", "refund", "call", "assistant")
    await tab.link("Whole conversation").click()
    await shows("user", "refund", "mail", "refund", "assistant")
  })

  test("photos of a tool and of a raw input are images, and a sub-agent's prompt is no title", async (t) => {
    const content = [{ type: "image_url", image_url: { url: `data:image/png;base64,${PIXEL}` } }]
    const { page, attributes, shown } = await open(t, [
      span(2, 1, "call", [1, 2], {
        "openinference.span.kind": "LLM",
        "input.value": { messages: [[{ kwargs: { type: "human", content } }]] },
        "llm.input_messages.0.message.role": "user",
        "llm.input_messages.0.message.contents.0.message_content.type": "image",
        "llm.input_messages.0.message.contents.0.message_content.image.image.url": "__REDACTED__",
      }),
      span(4, 3, "inner call", [3, 4], chat([say("user", "Draw it.")], [])),
      span(3, 1, "draw", [3, 5], tool("draw", { "gen_ai.tool.call.result": PHOTO })),
      span(1, 0, "main", [0, 6]),
    ])
    assert.equal(attributes.title, "main")
    await page.locator(".turn.tool .turn-main").click()
    const widths = () => shown.locator("img").evaluateAll((images) => images.map((image) => image.naturalWidth))
    await eventually(async () => assert.deepEqual(await widths(), [1, 1]))
  })

  test("a large trace does not claim to have no messages while it loads", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const call = span(2, 1, "call", [1, 2], chat([QUESTION], []))
    await send(dev, [call, span(3, 1, "large", [2, 3], { photo: "x".repeat(3 << 20) }), span(1, 0, "main", [0, 3])])
    let release
    const released = new Promise((resolve) => (release = resolve))
    const isFromStart = ({ searchParams }) => /_0+$/.test(searchParams.get("offset") ?? "")
    await page.route(isFromStart, (route) => released.then(() => route.fallback()))
    await tab.open(NAME)
    await tab.sees("Reading the whole run")
    assert.doesNotMatch(await page.locator(".conversation").innerText(), /No messages/)
    release()
    await tab.sees("my kettle", page.locator(".conversation"))
  })
}
