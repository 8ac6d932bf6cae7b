// The real exporters of OpenTelemetry for Node, which send to the server without any module of ours.
import assert from "node:assert/strict"
import { test } from "node:test"

import { ROOT_CONTEXT, trace } from "@opentelemetry/api"
import { OTLPLogExporter } from "@opentelemetry/exporter-logs-otlp-http"
import { OTLPTraceExporter as JsonExporter } from "@opentelemetry/exporter-trace-otlp-http"
import { OTLPTraceExporter as ProtobufExporter } from "@opentelemetry/exporter-trace-otlp-proto"
import { BatchLogRecordProcessor, LoggerProvider } from "@opentelemetry/sdk-logs"
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace"
import { ursula } from "ursula-client"
import { attributes, search } from "ursula-client/find"

import { Server } from "./harness.js"

/** The ended spans of a run with two steps. */
function run(own = {}, ofSteps = {}) {
  const memory = new InMemorySpanExporter()
  const tracer = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: memory })] }).getTracer("test")
  const root = tracer.startSpan("run", { attributes: own, startTime: [1_700_000_000, 123_456_789] })
  const context = trace.setSpan(ROOT_CONTEXT, root)
  for (const name of ["one", "two"]) tracer.startSpan(name, { attributes: ofSteps }, context).end()
  root.end()
  return { spans: memory.getFinishedSpans(), context, name: `traces/${root.spanContext().traceId}` }
}

for (const [encoding, Exporter] of Object.entries({ JSON: JsonExporter, protobuf: ProtobufExporter })) {
  const exporterOf = ({ url }: Server, compression: string) => {
    const exporter = new Exporter({ url: `${url}/default/__ds/otlp/v1/traces`, compression: compression as never })
    return ({ spans }: ReturnType<typeof run>) => new Promise((resolve) => exporter.export(spans, ({ error }) => resolve(error)))
  }

  test(`spans in ${encoding} and log records keep their values`, async (t) => {
    const server = await Server.start(t)
    const one = run({ text: "ä\n😀", list: [], numbers: [1, 0.5], huge: 1e30, half: "😀".slice(0, 1) })
    assert.equal(await exporterOf(server, "gzip")(one), undefined)
    const exporter = new OTLPLogExporter({ url: `${server.url}/default/__ds/otlp/v1/logs` })
    const logs = new LoggerProvider({ processors: [new BatchLogRecordProcessor({ exporter })] })
    logs.getLogger("test").emit({ body: { said: ["hello"] }, context: one.context })
    await logs.shutdown()
    const stream = ursula(server.url).stream<any>(one.name)
    const [first, second, root, log] = (await stream.read()).map(({ data }) => data)
    assert.deepEqual([first.name, second.parent_span_id, root.start_time_unix_nano], ["one", root.span_id, 1_700_000_000_123_456_789n])
    assert.deepEqual(root.attributes, { text: "ä\n😀", list: [], numbers: [1, 0.5], huge: 1e30, half: "\ufffd" })
    assert.deepEqual([log.body, (await attributes(stream)).attributes["status"]], [{ said: ["hello"] }, "done"])
  })

  test(`spans in ${encoding} describe their run, also if they come twice`, async (t) => {
    const server = await Server.start(t)
    const send = exporterOf(server, "none")
    const question = "Where is my parcel?"
    const call = {
      "gen_ai.operation.name": "chat",
      "gen_ai.input.messages": JSON.stringify([{ role: "user", parts: [{ type: "text", content: question }] }]),
      "gen_ai.usage.input_tokens": 100,
      "gen_ai.usage.output_tokens": 10,
    }
    const one = run({ "gen_ai.operation.name": "invoke_agent", "user.id": "ada" }, call)
    const summary = async () => {
      const stored = await attributes(ursula(server.url).stream(one.name))
      return ["status", "title", "tokens", "user"].map((key) => stored.attributes[key])
    }
    assert.equal(await send({ ...one, spans: one.spans.slice(0, 1) }), undefined)
    assert.deepEqual(await summary(), ["running", question, 110, undefined])
    assert.equal(await send(one), undefined)
    assert.deepEqual(await summary(), ["done", question, 220, "ada"])
  })

  test(`no acknowledged span in ${encoding} is missing after a kill of the server`, async (t) => {
    const server = await Server.durable(t)
    const [send, acknowledged] = [exporterOf(server, "none"), [] as string[]]
    let [restarted, left] = [undefined as Promise<unknown> | undefined, Infinity]
    const sender = async () => {
      while (left-- > 0) {
        const one = run()
        if (!(await send(one))) acknowledged.push(...one.spans.map((span) => span.spanContext().spanId))
        if (acknowledged.length >= 60) restarted ??= server.restart().finally(() => (left = 20))
      }
    }
    await Promise.all([sender(), sender(), sender(), sender()])
    await restarted
    const stored = await search<{ span_id: string }>(ursula(server.url), { where: { "/type": "span" } })
    const ids = new Set(stored.map(({ data }) => data.span_id))
    assert.deepEqual([acknowledged.filter((id) => !ids.has(id)), acknowledged.length >= 120], [[], true])
  })
}
