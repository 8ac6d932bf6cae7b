// Marks the texts that a user has searched for, and scrolls to them.

const HIGHLIGHTS_MAX = 1000

/**
 * Marks texts without changing the page, in browsers that can.
 * @param {Element} root @param {RegExp | undefined} pattern @param {"found" | "found-in-span"} name Also in the styles.
 */
export function highlight(root, pattern, name) {
  const ranges = pattern ? rangesIn(root, pattern) : []
  CSS.highlights?.set(name, new Highlight(...ranges))
  return ranges
}

/**
 * Scrolls something to the upper third, unless it is in view.
 * @param {Element} scroller @param {Element | Range | null | undefined} target
 */
export function reveal(scroller, target) {
  if (!target) return
  const box = target.getBoundingClientRect()
  const frame = scroller.getBoundingClientRect()
  const isInView = box.top >= frame.top + 30 && box.bottom <= frame.bottom
  if (!isInView) scroller.scrollTop += box.top - frame.top - frame.height / 3
}

/** @param {Element} root @param {RegExp} pattern */
function rangesIn(root, pattern) {
  /** @type {Range[]} */
  const ranges = []
  const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT)
  for (let node = walker.nextNode(); node; node = walker.nextNode()) {
    for (const { index, 0: text } of (node.nodeValue ?? "").matchAll(pattern)) {
      const range = new Range()
      range.setStart(node, index)
      range.setEnd(node, index + text.length)
      ranges.push(range)
      if (ranges.length === HIGHLIGHTS_MAX) return ranges
    }
  }
  return ranges
}
