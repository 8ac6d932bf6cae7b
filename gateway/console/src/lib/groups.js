// `Map.groupBy`, which Node 20 lacks.

/**
 * @template T, Key
 * @param {T[]} values @param {(value: T) => Key} keyOf
 * @returns {Map<Key, T[]>}
 */
export function groupBy(values, keyOf) {
  const groups = new Map()
  for (const value of values) {
    const key = keyOf(value)
    if (groups.has(key)) groups.get(key).push(value)
    else groups.set(key, [value])
  }
  return groups
}
