// Filters as parameters of a request. The server parses the conditions, and names what is wrong with them.

/**
 * Conditions that all apply: one such as `"/ms>500"`, several, or JSON pointers with the values that they must have, such as
 * `{ "/user": name }`. Only this last form is safe for text from users.
 */
export type Conditions = string | readonly string[] | Readonly<Record<string, string | number | bigint | boolean | null>>

/** Selects messages. A message must match all that is given. */
export interface Filter {
  /** Only messages that fulfil these conditions. Needs a JSON stream. */
  where?: Conditions
  /** Only messages with this text, or with all of these. */
  contains?: string | readonly string[]
  /** `contains` does not tell upper from lower case. */
  ignoreCase?: boolean
}

/** The parameters of a filter, each after an `&`. Empty if it selects all messages. */
export function filterQuery({ where = [], contains = [], ignoreCase }: Filter): string {
  const texts = repeat("contains", [contains].flat())
  return repeat("where", conditions(where)) + texts + (texts && ignoreCase ? "&ignore-case=true" : "")
}

/** Conditions on the attributes of the streams of a search. */
export const havingQuery = (having: Conditions = []): string => repeat("having", conditions(having))

function repeat(name: string, values: readonly unknown[]): string {
  const parameter = (value: unknown) => {
    if (typeof value !== "string") throw new TypeError(`\`${name}\` takes texts, not ${String(value)}`)
    return `&${name}=${encodeURIComponent(value)}`
  }
  return values.map(parameter).join("")
}

function conditions(where: Conditions): readonly unknown[] {
  // A `Map` has no fields, so as an object it would select everything.
  if (Object.prototype.toString.call(where) !== "[object Object]") return [where].flat()
  return Object.entries(where).map(([pointer, value]) => {
    const key = /[=!<>"]|\s$/.test(pointer) ? JSON.stringify(pointer) : pointer
    if (typeof value === "string") return `${key}=${JSON.stringify(value)}`
    if (value === null || ["bigint", "boolean"].includes(typeof value) || Number.isFinite(value)) return `${key}=${value}`
    throw new TypeError(`\`where\` compares ${pointer} with a text, a number, a boolean or null, not with ${String(value)}`)
  })
}
