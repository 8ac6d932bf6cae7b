// The authenticated user, and the clients of the backend and of Ursula.
import { ursula } from "ursula-client"
import type { Ursula } from "ursula-client"
import { UrsulaChatTransport } from "ursula-client/ai-sdk"

declare const URSULA_URL: string

export interface Session {
  user: string
  prefix: string
  client: Ursula
  transport: UrsulaChatTransport
}

/** Nothing if no user is signed in. */
export async function openSession(): Promise<Session | undefined> {
  const response = await fetch("/api/session")
  if (!response.ok) return undefined
  const { user, prefix } = await response.json()

  const client = ursula(URSULA_URL, { token: () => call<string>("GET", "token") })
  const transport = new UrsulaChatTransport(client, { prefix })
  return { user, prefix, client, transport }
}

/** @throws with the text of the backend */
export async function call<T>(method: string, path: string, body?: object): Promise<T> {
  const response = await fetch(`/api/${path}`, { method, headers: { "content-type": "application/json" }, body: JSON.stringify(body) })
  if (!response.ok) throw new Error(await response.text())
  return response.json()
}
