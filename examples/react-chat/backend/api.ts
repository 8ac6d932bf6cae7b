// The routes of the backend. Each call of `chats` gets the prefix of the authenticated user.
import { Hono } from "hono"
import { bodyLimit } from "hono/body-limit"
import { deleteCookie, getSignedCookie, setSignedCookie } from "hono/cookie"
import { csrf } from "hono/csrf"
import { HTTPException } from "hono/http-exception"
import { UrsulaChats } from "ursula-client/ai-sdk"

import { client, prefixOf, secret, tokenFor } from "./access.ts"
import { signIn } from "./accounts.ts"
import { generate, sampleChat } from "./model.ts"
import { askWorker } from "./worker.ts"

const BODY_BYTES_MAX = 16 << 20
const NAME = /^[a-z0-9]{1,32}$/

const answer = process.env["ANSWERS"] === "python" ? askWorker : generate

export const chats = new UrsulaChats(client, { last: 20 })
export const api = new Hono<{ Variables: { user: string; prefix: string } }>()

api.use(csrf(), bodyLimit({ maxSize: BODY_BYTES_MAX, onError: (c) => c.text("This is too large. Send at most 10 MB.", 413) }))

api.onError((error, c) => {
  if (error instanceof HTTPException) return error.getResponse()

  console.error(error.message)
  return c.text("This has not worked, because the chats cannot be reached. Try it again.", 503)
})

api.post("/session", async (c) => {
  const { name, password } = await c.req.json<Record<string, unknown>>()
  if (typeof name !== "string" || !NAME.test(name)) return c.text("A name has up to 32 small letters and digits.", 400)
  if (typeof password !== "string" || password === "") return c.text("Choose a password.", 400)

  const result = await signIn(name, password)
  if (result === "refused") return c.text("This name has another password.", 401)
  if (result === "created") await chats.import("sample", sampleChat(), { prefix: prefixOf(name) })

  await setSignedCookie(c, "user", name, secret, { httpOnly: true, sameSite: "Strict" })
  return c.json({})
})

api.use(async (c, next) => {
  const user = await getSignedCookie(c, secret, "user")
  if (!user) return c.text("Sign in first.", 401)

  c.set("user", user)
  c.set("prefix", prefixOf(user))
  return next()
})

api.get("/session", (c) => c.json({ user: c.var.user, prefix: c.var.prefix }))
api.delete("/session", (c) => c.json({ user: deleteCookie(c, "user") }))
api.get("/token", async (c) => c.json(await tokenFor(c.var.user)))

api.post("/chat", async (c) => chats.respond(await c.req.json(), answer, { prefix: c.var.prefix }))
api.get("/search", async (c) => c.json(await chats.search(c.req.query("text") ?? "", { prefix: c.var.prefix })))

api.post("/branch", async (c) => {
  const { id, before } = await c.req.json<{ id: string; before: string }>()
  return c.json(await chats.fork(id, { before, prefix: c.var.prefix }))
})

api.delete("/chat", async (c) => {
  const { id } = await c.req.json<{ id: string }>()
  await chats.delete(id, { prefix: c.var.prefix })
  return c.json({})
})
