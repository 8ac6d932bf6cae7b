// Parses the Markdown that models write into a tree. HTML is text, and so is whatever does not parse. The work is linear. Pure.

/** @typedef {string | { tag: keyof HTMLElementTagNameMap, attributes?: Record<string, string>, children: Node[] }} Node */

const DEPTH_MAX = 8
const FENCE = /^\s{0,12}(`{3,}|~{3,})([^`]*)$/
const ITEM = /^(\s{0,40})([-*+]|\d{1,9}[.)])\s+/
const HEADING = /^(#{1,6})\s+(.*)/
const RULE = /^ {0,3}([-*_])( ?\1){2,80} *$/
const DIVIDER = /^(?=.*\|)(?=.*-)[\s|:-]{3,500}$/
const INLINE = new RegExp(
  [
    /\\(?<escaped>[*_`[\]#|~])/,
    /(?<ticks>`{1,2})(?<code>[^`](?:.{0,400}?[^`])??)\k<ticks>(?!`)/,
    /!?\[(?<label>[^[\]\n]{0,300})\]\((?<href>(?:https?:\/\/|mailto:)(?:[^\s()]|\([^\s()]{0,100}\)){1,2000})\)/,
    /(?<url>\bhttps?:\/\/[^\s<>"`]{1,2000}[\w/=])/,
    /\*\*(?<strong>[^\s*](?:.{0,400}?\S)??)\*\*(?!\*)/,
    /~~(?<s>[^~\n]{1,400})~~/,
    /(?<![\w*])(?<mark>[*_])(?<em>[^\s*_](?:[^*_\n]{0,400}[^\s*_])?)\k<mark>(?![\w*])/,
  ]
    .map(({ source }) => source)
    .join("|"),
  "g",
)

/** @param {keyof HTMLElementTagNameMap} tag @param {Node[]} children @param {Record<string, string>} attributes @returns {Node} */
const node = (tag, children, attributes = {}) => ({ tag, attributes, children })

/** @param {string} text @returns {Node[]} */
function inline(text, depth = 0) {
  /** @type {Node[]} */
  const nodes = []
  let done = 0
  for (const { groups = {}, index, 0: whole } of depth < DEPTH_MAX ? text.matchAll(INLINE) : []) {
    const { escaped, code, label, href = groups["url"] } = groups
    const tag = /** @type {const} */ (["strong", "s", "em"]).find((tag) => groups[tag])
    nodes.push(text.slice(done, index))
    if (tag) nodes.push(node(tag, inline(groups[tag] ?? "", depth + 1)))
    else if (href) nodes.push(node("a", [label || href], { href, title: href, target: "_blank", rel: "noopener noreferrer" }))
    else nodes.push(escaped ?? node("code", [code ?? ""]))
    done = index + whole.length
  }
  return [...nodes, text.slice(done)].filter(Boolean)
}

/** @param {string} text */
export const markdown = (text) => blocks(text.split(/\r\n?|\n/), 0)

/** @param {string[]} lines @param {number} depth @returns {Node[]} */
function blocks(lines, depth) {
  if (depth >= DEPTH_MAX) return [node("p", [lines.join("\n")])]
  /** @type {Node[]} */
  const nodes = []
  let at = 0
  /** Takes lines while they belong to a block. @param {(line: string) => unknown} belongs */
  const take = (belongs, from = at) => {
    while (at < lines.length && belongs(lines[at] ?? "")) at += 1
    return lines.slice(from, at)
  }
  const isTable = () => lines[at]?.includes("|") && DIVIDER.test(lines[at + 1] ?? "")
  while (at < lines.length) {
    const line = lines[at] ?? ""
    const [fence, heading, item] = [FENCE.exec(line), HEADING.exec(line), ITEM.exec(line)]
    if (line.trim() === "") at += 1
    else if (fence) {
      const indent = new RegExp(`^ {0,${line.search(/\S/)}}`)
      const code = take((line) => !(line.trim().startsWith(fence[1] ?? "") && /^[`~]+$/.test(line.trim())), ++at)
      const language = fence[2]?.trim()
      nodes.push(node("pre", [code.map((line) => line.replace(indent, "")).join("\n")], language ? { "data-language": language } : {}))
      at += 1
    } else if (heading || RULE.test(line)) {
      nodes.push(heading ? node("p", inline(heading[2] ?? ""), { class: `heading level-${heading[1]?.length}` }) : node("hr", []))
      at += 1
    } else if (line.startsWith(">")) {
      nodes.push(
        node(
          "blockquote",
          blocks(
            take((line) => line.startsWith(">")).map((line) => line.replace(/^> ?/, "")),
            depth + 1,
          ),
        ),
      )
    } else if (item) {
      const [items, indent, start] = [/** @type {Node[]} */ ([]), item[1]?.length ?? 0, parseInt(item[2] ?? "")]
      for (
        let next = /** @type {RegExpExecArray | null} */ (item);
        next && isNaN(parseInt(next[2] ?? "")) === isNaN(start);
        next = ITEM.exec(lines[at] ?? "")
      ) {
        const [first, width] = [(lines[at] ?? "").slice(next[0].length), next[0].length]
        const rest = take((line) => line.trim() === "" || line.search(/\S/) > indent, ++at)
        items.push(
          node("li", blocks([first, ...rest.map((line) => line.slice(Math.min(width, Math.max(0, line.search(/\S/)))))], depth + 1)),
        )
      }
      nodes.push(isNaN(start) ? node("ul", items) : node("ol", items, { start: String(start) }))
    } else if (isTable()) {
      const cells = (/** @type {string} */ line) =>
        line
          .trim()
          .replace(/^\||\|$/g, "")
          .split(/(?<!\\)\|/)
      const rows = take((line) => line.includes("|")).toSpliced(1, 1)
      nodes.push(
        node(
          "table",
          rows.map((row, index) =>
            node(
              "tr",
              cells(row).map((cell) => node(index ? "td" : "th", inline(cell.trim()))),
            ),
          ),
        ),
      )
    } else {
      const isPlain = (/** @type {string} */ line) =>
        line.trim() && !isTable() && ![FENCE, HEADING, ITEM, RULE, /^>/].some((start) => start.test(line))
      nodes.push(node("p", inline(take(isPlain, at++).join("\n"))))
    }
  }
  return nodes
}
