// The state and what an event does to it: here, the total of all orders of each customer.
import { first, get, integer, isObject, next, quote, valueOf } from "./json"
import { clearKeys, keys, numberOf } from "./keys"

/** By the number of the customer. */
const totals = new Array<i64>()

/** Folds an event, such as {"customer":"ann","cents":1250}. Returns why it cannot, or nothing. */
export function add(event: usize): string | null {
  const customer = get(event, "customer")
  const cents = get(event, "cents")
  if (!customer || !cents) return "an order needs a customer and its cents"
  const index = numberOf(customer)
  if (index == totals.length) totals.push(0)
  totals[index] += integer(cents)
  return null
}

/** The state as JSON: what clients read, and what `load` gets back. */
export function save(): string {
  const members = new Array<string>()
  for (let i = 0; i < keys.length; i++) members.push(quote(keys[i]) + ":" + totals[i].toString())
  return "{" + members.join(",") + "}"
}

/** Replaces the state by a saved one. Returns why it cannot, or nothing. */
export function load(state: usize): string | null {
  if (!isObject(state)) return "the totals are not an object"
  clearKeys()
  totals.length = 0
  for (let name = first(state); name; name = next(valueOf(name))) totals[numberOf(name)] = integer(valueOf(name))
  return null
}
