// Keeps threads out of the wrapped agent, which any number of threads can share: each run has its thread in a copy.

import { AbstractAgent, HttpAgent } from "@ag-ui/client"
import type { BaseEvent } from "@ag-ui/client"
import { Observable } from "rxjs"

import type { View } from "./events.js"

/** The fields of an agent that belong to one thread. */
const OF_THREAD = ["threadId", "messages", "state", "pendingInterrupts"]

/** The agents whose own `run` is at work: for how many runs, and what they held before. */
const busy = new WeakMap<AbstractAgent, { runs: number; before: View }>()

/** What of a view can begin another thread. Of a conversation, that is only its instructions. */
export function templateOf(view: View): View {
  if (!view.messages.some(({ role }) => role === "user")) return view
  return { messages: view.messages.filter(isInstruction), state: {} }
}

export function isInstruction({ role }: { role: string }): boolean {
  return role === "system" || role === "developer"
}

/** The messages and the state that a thread takes from the wrapped agent. An agent has an id after its first run of its own. */
export function initialView(agent: AbstractAgent, threadId: string): View {
  const view = busy.get(agent)?.before ?? { messages: agent.messages, state: agent.state }
  return agent.agentId === undefined || agent.threadId === threadId ? view : templateOf(view)
}

/** Gives `work` an agent that behaves as `agent` does, and has this thread. */
export async function withThread<T>(
  agent: AbstractAgent,
  threadId: string,
  view: View,
  work: (copy: AbstractAgent) => Promise<T>,
): Promise<T> {
  const copy = copyOf(agent)
  Object.assign(copy, structuredClone(view), { threadId, pendingInterrupts: [], isRunning: false })
  if (!runsItself(agent, copy)) return hasClone(agent) ? work(copy) : keepingFields(agent, copy, work)
  const use = busy.get(agent) ?? { runs: 0, before: structuredClone({ messages: agent.messages, state: agent.state }) }
  busy.set(agent, use)
  use.runs += 1
  copy.run = (input) => new Observable<BaseEvent>((subscriber) => during(agent, copy, () => agent.run(input).subscribe(subscriber)))
  copy.abortRun = () => {
    // Any other class would abort the runs of other threads too. This run still loses its subscriber.
    if (use.runs === 1 || agent instanceof HttpAgent) during(agent, copy, () => agent.abortRun())
  }
  try {
    return await work(copy)
  } finally {
    // The agent may have written to itself after an `await`.
    Object.assign(agent, structuredClone(use.before))
    if (--use.runs === 0) busy.delete(agent)
  }
}

/** `clone` of `AbstractAgent` leaves out the fields of a subclass. A `clone` that calls the constructor leaves out the middleware. */
function copyOf(agent: AbstractAgent): AbstractAgent {
  const copy: AbstractAgent = agent.clone()
  if (copy === agent) throw new TypeError("`clone()` of the wrapped agent must return another object")
  for (const [key, field] of Object.entries(Object.getOwnPropertyDescriptors(agent))) {
    if (!Object.hasOwn(copy, key) && !key.startsWith("activeRun")) Object.defineProperty(copy, key, field)
  }
  return Object.assign(copy, { subscribers: [...agent.subscribers], middlewares: [...agent["middlewares"]] })
}

/** Whether `run` needs the original as `this`. Only a copy has the thread after an `await`. */
function runsItself(agent: AbstractAgent, copy: AbstractAgent): boolean {
  if (Object.hasOwn(agent, "run") && agent.run === copy.run) return true
  // No copy has `#` fields, or what compilers make of them. Nothing but the source shows whether a class has any.
  return !hasClone(agent) && /this\.#|__private[A-Z]|PrivateField|_private_field/.test(sourceOf(agent.constructor))
}

function hasClone(agent: AbstractAgent): boolean {
  return Object.hasOwn(Object.getPrototypeOf(agent), "clone")
}

/** Gives the original what a run has assigned to fields of its subclass, such as a counter or a renewed token. */
async function keepingFields<T>(agent: AbstractAgent, copy: AbstractAgent, work: (copy: AbstractAgent) => Promise<T>): Promise<T> {
  const before = new Map(Object.entries(copy))
  try {
    return await work(copy)
  } finally {
    const base = new HttpAgent({ url: "" })
    for (const [key, value] of Object.entries(copy)) {
      if (value !== before.get(key) && !(key in base) && !key.startsWith("activeRun")) Reflect.set(agent, key, value)
    }
  }
}

function sourceOf(type: unknown): string {
  if (typeof type !== "function" || type === AbstractAgent || type === HttpAgent) return ""
  return String(type) + sourceOf(Object.getPrototypeOf(type))
}

/** Shows the original the thread of its copy during one synchronous call, in which no other thread can look at it. */
function during<T>(agent: AbstractAgent, copy: AbstractAgent, call: () => T): T {
  const keys = agent instanceof HttpAgent ? [...OF_THREAD, "abortController"] : OF_THREAD
  const fieldsOf = (from: AbstractAgent) => Object.fromEntries(keys.map((key) => [key, Reflect.get(from, key)]))
  const own = fieldsOf(agent)
  Object.assign(agent, fieldsOf(copy))
  try {
    return call()
  } finally {
    Object.assign(agent, own)
  }
}
