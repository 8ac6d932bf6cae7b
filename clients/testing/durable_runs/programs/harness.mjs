// What the replacements of the guides' app.mjs share: the settings, the client, and the log of effects.

import { openSync, readFileSync, writeSync } from "node:fs"
import { basename } from "node:path"
import { ursula } from "ursula-client"

const settings = JSON.parse(readFileSync("settings.json", "utf8"))

async function token() {
  if (!settings.token_url) return readFileSync(settings.token_file, "utf8").trim()
  const response = await fetch(`${settings.token_url}/${basename(process.argv[1], ".mjs")}`)
  return response.text()
}

const hasToken = settings.token_url || settings.token_file
export const client = ursula(`${settings.url}/${settings.bucket}`, hasToken ? { token } : {})
export const APPROVAL_MS = settings.approval_seconds * 1000
export const SLEEP_MS = settings.sleep_seconds * 1000
export const LEASE_MS = settings.lease_seconds * 1000
export const ATTEMPTS = settings.attempts
const effects = openSync("effects.jsonl", "a")

export function logEffect(run, step, argument) {
  const effect = { id: crypto.randomUUID(), run, step, argument }
  const origin = { language: "typescript", pid: process.pid, time: Date.now() / 1000 }
  writeSync(effects, `${JSON.stringify({ ...effect, ...origin })}\n`)
  return effect.id
}
