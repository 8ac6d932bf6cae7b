// Replaces app.mjs of the chat. A question is `PLAN-ID`, and its plan says how the model and the mail server behave.

import { existsSync, writeFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { logEffect } from "./harness.mjs"

export * from "./harness.mjs"

export async function* model(history, question, signal) {
  const [plan] = question.split("-")
  const effect = logEffect(question, "answer", history.at(-1)?.question ?? "")
  yield plan === "mail" ? `Dear ${effect}` : effect

  const failed = `runs/${question}.failed`
  if (plan === "broken" || (plan === "flaky" && !existsSync(failed))) {
    writeFileSync(failed, "")
    throw new Error("planned failure")
  }

  for (let count = 0; count < 3 || plan === "endless"; count++) {
    await sleep(100, undefined, { signal })
    yield ` ${count}`
  }
}

export async function sendMail(text, draft) {
  const effect = logEffect(draft, "send", text)
  await sleep(300)
  return effect
}
