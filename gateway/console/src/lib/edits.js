// Finds where two long lists differ, such as the lines or the words of two texts, with the algorithm of Myers. Pure.

/**
 * @typedef {{ start: number, end: number }} Range Half open.
 * @typedef {{ before: Range, after: Range }} Edit One of its ranges can be empty.
 * @typedef {{ steps: number }} Budget How many more items may be compared. Several searches can share it.
 */

/** The memory of a search grows with the square of this number of removed and added items. */
const DISTANCE_MAX = 2000

/**
 * All items outside of the edits are equal. If the search reaches a limit, its last edit covers all that it has not compared.
 * @param {string[]} before @param {string[]} after @param {Budget} budget
 * @returns {Edit[]}
 */
export function editsOf(before, after, budget) {
  let beforeEnd = before.length
  let afterEnd = after.length
  while (beforeEnd > 0 && afterEnd > 0 && before[beforeEnd - 1] === after[afterEnd - 1]) {
    beforeEnd -= 1
    afterEnd -= 1
  }

  const last = search(before.slice(0, beforeEnd), after.slice(0, afterEnd), budget)

  /** From the last to the first. @type {Edit[]} */
  const edits = []
  /** @param {number} x @param {number} y @param {number} xEnd @param {number} yEnd */
  const prepend = (x, y, xEnd, yEnd) => {
    const next = edits.at(-1)
    if (next?.before.start === xEnd && next.after.start === yEnd) {
      next.before.start = x
      next.after.start = y
    } else {
      edits.push({ before: { start: x, end: xEnd }, after: { start: y, end: yEnd } })
    }
  }

  if (last.x < beforeEnd || last.y < afterEnd) prepend(last.x, last.y, beforeEnd, afterEnd)
  for (let path = last; path.previous; path = path.previous) {
    const { x, y } = path.previous
    const hasRemoved = path.x - path.y > x - y
    if (hasRemoved) prepend(x, y, x + 1, y)
    else prepend(x, y, x, y + 1)
  }
  return edits.toReversed()
}

/**
 * A way through both lists: its previous way, one removed or added item, and the equal items after that.
 * @typedef {{ x: number, y: number, previous: Path | undefined }} Path It has passed `x` items of the first list and `y` of the second.
 */

/** The path to both ends with the fewest edits, or else the one that came furthest. @param {string[]} a @param {string[]} b @param {Budget} budget */
function search(a, b, budget) {
  /** @param {number} x @param {number} y @param {Path | undefined} previous @returns {Path} */
  const advance = (x, y, previous) => {
    let equal = 0
    while (x + equal < a.length && a[x + equal] === b[y + equal]) equal += 1
    budget.steps -= equal + 1
    return { x: x + equal, y: y + equal, previous }
  }

  let best = advance(0, 0, undefined)
  /** The furthest path for each number of removed items, among those with the present number of edits. @type {(Path | undefined)[]} */
  let paths = [best]

  while (best.x + best.y < a.length + b.length && paths.length <= DISTANCE_MAX && budget.steps > 0) {
    /** @type {(Path | undefined)[]} */
    const longer = []

    for (let removed = 0; removed <= paths.length && budget.steps > 0; removed++) {
      const removing = paths[removed - 1]
      const adding = paths[removed]
      const canRemove = removing !== undefined && removing.x < a.length
      const canAdd = adding !== undefined && adding.y < b.length

      let path
      if (canRemove && (!canAdd || removing.x >= adding.x)) path = advance(removing.x + 1, removing.y, removing)
      else if (canAdd) path = advance(adding.x, adding.y + 1, adding)

      longer.push(path)
      if (path && path.x + path.y > best.x + best.y) best = path
    }
    paths = longer
  }
  return best
}
