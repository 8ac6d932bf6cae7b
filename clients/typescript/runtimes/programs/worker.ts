// A backend for workerd. All requests use the same client and the same chats, as in the guides.
import { env, waitUntil } from "cloudflare:workers"
import { ursula } from "ursula-client"
import { UrsulaChats } from "ursula-client/ai-sdk"

import { generate } from "./answer.js"
import { scenarios } from "./scenarios.js"

const client = ursula(env.URSULA_URL)
const chats = new UrsulaChats(env.URSULA_URL, { waitUntil })

export default {
  async fetch(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url)
    const body = await request.json()
    if (pathname === "/ask") return chats.respond(body, generate)
    if (pathname === "/append") return new Response(await client.stream(body.stream).append(body.message))
    if (pathname === "/spell") return spell(body.stream, body.messages)

    const scenario = scenarios[body]
    if (!scenario) return new Response(null, { status: 404 })
    await scenario(env.URSULA_URL)
    return new Response("passed")
  },
}

/** Each append has its own handle, and begins while the earlier ones are in flight. */
async function spell(stream: string, messages: string[]): Promise<Response> {
  const appends = []
  for (const message of messages) {
    appends.push(client.stream(stream).append(message))
    await new Promise((resolve) => setTimeout(resolve, 1))
  }

  return Response.json(await Promise.all(appends))
}
