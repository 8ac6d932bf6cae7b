// Finding a run among many, and reading one that is long, live or deleted.

import assert from "node:assert/strict"
import { test } from "node:test"

import { eventually } from "../lib/server.js"
import { chat } from "../lib/transcripts.js"
import { spanTests } from "./spans.js"

const attributes = (all) => ({ "Stream-Attributes": JSON.stringify(all) })
const answer = (messageId, deltas, hasEnd = true) => [
  { type: "TEXT_MESSAGE_START", messageId, role: "assistant" },
  ...deltas.map((delta) => ({ type: "TEXT_MESSAGE_CONTENT", messageId, delta })),
  ...(hasEnd ? [{ type: "TEXT_MESSAGE_END", messageId }] : []),
]

export function runTests(stage) {
  spanTests(stage)

  test("three clicks lead from 300 runs to the failing call of the failed one", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    for (let number = 0; number < 300; number++) {
      const [events, status] = number === 17 ? [chat(), "failed"] : [chat().slice(0, 4), "done"]
      const all = { framework: "own", model: "small", reward: 1, status, task: number, title: `Task ${number}`, user: "ada" }
      await dev.send("PUT", `runs/${number}`, JSON.stringify(events), { "Content-Type": "application/json", ...attributes(all) })
    }
    await tab.go()
    await tab.link("Failed").click()
    await tab.link("Task 17").click()
    await tab.button("Next error").click()
    await tab.sees(/book\s*failed[^]*not enough seats/, page.locator(".turn.current"))

    await tab.go()
    await tab.link("runs/260").scrollIntoViewIfNeeded()
    const top = () => page.locator("main").evaluate((main) => main.scrollTop)
    const before = await top()
    await tab.link("runs/260").click()
    await tab.sees("1 tool call")
    await page.goBack()
    await eventually(async () => assert.ok(before > 1000 && (await top()) === before))
  })

  test("the traces of a conversation are joined, with each message once", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const history = []
    const turn = async (number, conversation = "chat <1>") => {
      const say = (role, content) => ({ role, parts: [{ type: "text", content }] })
      const [input, output] = [[...history, say("user", `question ${number}`)], [say("assistant", `answer ${number}`)]]
      history.push(input.at(-1), ...output)
      const all = { "operation.name": "chat", "conversation.id": conversation, system_instructions: "Be brief.", "usage.input_tokens": "7" }
      Object.assign(all, { "input.messages": JSON.stringify(input), "output.messages": JSON.stringify(output) })
      const span = {
        traceId: `${9 - number}`.repeat(32),
        spanId: "1".repeat(16),
        name: `turn ${number}`,
        startTimeUnixNano: `17${number}`.padEnd(19, "0"),
        attributes: Object.entries(all).map(([key, stringValue]) => ({ key: `gen_ai.${key}`, value: { stringValue } })),
      }
      const body = JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span, span] }] }] })
      await dev.send("POST", "__ds/otlp/v1/traces", body, { "Content-Type": "application/json" })
    }
    await turn(1)
    await turn(2)
    await tab.go()
    await tab.link("question 2").click()
    await tab.link("Whole conversation").click()
    await tab.sees("14 tokens")
    await turn(3)
    await turn(4, "another")
    await tab.sees("answer 3")
    const expected = [1, 2, 3].flatMap((number) => [`question ${number}`, `answer ${number}`])
    assert.deepEqual([await page.locator(".turn .prose").allInnerTexts(), await page.locator(".turn").count()], [expected, 7])
  })

  test("one box finds attributes, parts of names, paths and streamed phrases", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await dev.create("runs/7f3a9c", answer("m", ["See /path/to/", "NOTES.md for the ref", "und period."]), attributes({ user: "ada" }))
    await dev.create("runs/other", chat(), attributes({ user: "bo", status: "failed", summary_python: "[]" }))
    const search = async (text, isFirst = true) => {
      if (isFirst) await tab.go()
      if (isFirst) await tab.link("runs/other").waitFor()
      await page.getByLabel("Search all events").fill(text)
      await page.keyboard.press("Enter")
    }
    const lists = (...names) => eventually(async () => assert.deepEqual(await page.locator("tbody .name").allInnerTexts(), names))
    for (const typed of ["/status=failed", "status:failed", "failed", "user=bo"]) {
      await search(typed)
      await lists("runs/other")
    }
    assert.deepEqual(await page.locator("datalist option").evaluateAll((all) => all.map(({ value }) => value)), [
      "status=failed",
      "user=bo",
    ])
    await search("refund period", false)
    await tab.sees(/attribute\s*\/user=bo[^]*No event matches/)
    await search("3A9")
    await lists("runs/7f3a9c")
    await search("/role==[tool,system]")
    await tab.sees("The last matches of 1 stream")
    await search("Köln 7")
    await tab.sees('{"flight":"Köln 7"}', page.locator("a.row"))
    await search("/path/to/NOTES.md")
    await tab.sees("See /path/to/NOTES.md for the refund period.", page.locator("a.row"))
    await page.keyboard.press("Escape")
    assert.equal(await page.evaluate(() => document.activeElement.tagName), "MAIN")
    await tab.link("All matches").click()
    await tab.sees(/1 of 1 match[^]*refund period/)
  })

  test("a long run opens with whole messages, and a live one shows its end", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const words = Array.from({ length: 4000 }, (_, index) => `w${index} `)
    await dev.create("long")
    for (let number = 0; number < 10; number++)
      await dev.append("long", answer(`m${number}`, [`Answer ${number}: `, ...words.slice(0, 3500)]))
    await tab.open("long")
    await tab.sees(/^10 messages/, page.locator(".totals"))
    await tab.sees(/^Answer 9: w0 w1 [^]* w3499\s*$/, page.locator(".prose").last())
    await dev.append("long", answer("live", [...words, ...words, "so far"], false))
    await tab.sees(/w3999 so far$/, page.locator(".prose").last())
    assert.equal(await page.getByText("began earlier").count(), 0)

    await dev.trim("long", (await dev.records("long")).findLast(({ data }) => data.delta === "Answer 9: ").offset)
    await tab.sees(/^2 messages/, page.locator(".totals"))
  })

  test("a call is running while the playhead is before its result, and the state follows the playhead", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await dev.create("chat", chat())
    const records = await dev.records("chat")
    await tab.open("chat", { at: records[4].next, tab: "change" })
    await tab.sees(/book\s*running at the playhead/, page.locator(".turn.current"))
    await page.keyboard.press("ArrowRight")
    await tab.sees(/\/messages\/3\/error\s*"Error: not enough seats"/, tab.details)
    await tab.button("Close the inspector").click()
    await tab.details.waitFor({ state: "hidden" })
    await tab.hasInUrl("tab", "none")
  })

  test("the fork of a streamed answer edits its text, and ends the open run", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const events = [{ type: "RUN_STARTED" }, ...answer("m", ["It is ", "sunny."]), { type: "RUN_FINISHED" }]
    await dev.create("ag-ui/one", events, attributes({ framework: "ag-ui", title: "Weather", status: "done" }))
    await dev.create("langgraph-runs/one/1", events, attributes({ framework: "langgraph", parent: "ag-ui/one" }))
    await tab.open("langgraph-runs/one/1")
    await page.getByText("It is sunny.").click()
    await tab.button("Fork here").click()
    await tab.sees(/an edit would have no effect[^]*Leave it out\s*Append/, tab.dialog)
    await tab.button("Close").click()
    await tab.link("Thread").click()
    await tab.sees("Weather", page.locator("h1"))
    await page.getByText("It is sunny.").click()
    await tab.button("Fork here").click()
    await tab.dialog.getByLabel("Edit this message").check()
    await tab.dialog.locator("textarea").fill("It rains.")
    await tab.dialog.getByLabel("Name").fill("elsewhere/two")
    await tab.button("Create fork").click()
    await tab.sees("The framework would not find this name", tab.dialog)
    await tab.dialog.getByLabel("Name").fill("ag-ui/two")
    await tab.button("Create fork").click()
    await tab.sees('threadId: "two"', tab.dialog)
    const stored = (await dev.records("ag-ui/two")).map(({ data }) => data)
    assert.deepEqual([stored.slice(0, -1), stored.at(-1).code], [[events[0], ...answer("m", ["It rains."])], "abort"])
    assert.equal((await dev.send("GET", "__ds/attributes/ag-ui/two")).text, '{"framework":"ag-ui","title":"Weather"}')
    await tab.link("Compare both").click()
    await tab.sees(/\/messages\/0\/text\s*"It is sunny."\s*"It rains."/)
  })

  test("a deletion can be undone in a bucket that keeps deleted streams", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await dev.send("PATCH", "../default", undefined, { "Bucket-Keep-Deleted": "604800" })
    await dev.create("chat", chat())
    await tab.open("chat")
    await tab.button("Delete the stream").click()
    await tab.sees("keeps it for 7 days", tab.dialog)
    await tab.dialog.getByLabel("Type the name").fill("chat")
    await tab.button("Delete").click()
    await tab.button("Undo").click()
    await tab.sees("2 tool calls")
    await dev.delete("chat")
    await tab.button("Undo").waitFor()
    await tab.link("Streams").click()
    await tab.link("Deleted").click()
    await tab.button("Undelete").click()
    await tab.sees("2 tool calls", page.locator(".totals"))
  })
}
