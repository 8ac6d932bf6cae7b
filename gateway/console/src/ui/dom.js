// Builds and updates elements. Content only ever becomes text nodes: nothing here parses markup.

/**
 * @typedef {Node | string | false | undefined} Item
 * @typedef {Item | Item[]} Child
 * @typedef {(event: any) => unknown} Listener
 * @typedef {Record<string, string | number | boolean | undefined | Listener>} Attributes Names that begin with `on` are listeners.
 */

/**
 * Kept beside the elements, so that `render` can exchange them.
 * @type {WeakMap<EventTarget, Map<string, Listener>>}
 */
const listeners = new WeakMap()

/** Whether keys in this element are not shortcuts. @param {Element} target */
export const takesKeys = (target) => target.closest("input:not([type=range]), textarea, select, dialog") !== null

/** @param {Event} event */
function dispatch(event) {
  if (event.currentTarget) listeners.get(event.currentTarget)?.get(event.type)?.(event)
}

/** @param {Element} element @param {Map<string, Listener> | undefined} wanted */
function listen(element, wanted) {
  if (wanted?.size) listeners.set(element, wanted)
  else listeners.delete(element)
  for (const type of wanted?.keys() ?? []) element.addEventListener(type, dispatch)
}

/**
 * The content security policy refuses the attribute `style`, but not the property.
 * @param {Element} element
 * @param {string} name
 * @param {string} value
 */
function setAttribute(element, name, value) {
  if (name === "style" && element instanceof HTMLElement) element.style.cssText = value
  else element.setAttribute(name, value)
}

/** @param {Child[]} children @returns {Node[]} */
const nodesOf = (children) => children.flat().flatMap((child) => (child ? [typeof child === "string" ? new Text(child) : child] : []))

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
function fill(element, attributes, children) {
  const wanted = new Map()
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") wanted.set(name.slice(2), value)
    else if (name.startsWith("aria-") ? value !== undefined : value !== undefined && value !== false) {
      setAttribute(element, name, value === true && !name.startsWith("aria-") ? "" : String(value))
    }
  }
  listen(element, wanted)
  for (const node of nodesOf(children)) element.append(node)
  return element
}

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children)

/** @param {string} tag @param {Attributes} attributes @param {Child[]} children */
export const svg = (tag, attributes, ...children) => fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children)

/** @param {string} name The classes. @param {Child[]} children */
export const div = (name, ...children) => h("div", { class: name || undefined }, ...children)

/** @param {string} name The classes. @param {Child[]} children */
export const span = (name, ...children) => h("span", { class: name || undefined }, ...children)

/**
 * Makes the children of an element like these new ones. It changes what is there, so focus, selection and typed text survive.
 * Hence a caller must not keep references to the new elements.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function render(parent, ...children) {
  const wanted = nodesOf(children)
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove()
  wanted.forEach((node, index) => {
    const old = parent.childNodes[index]
    if (!old) parent.appendChild(node)
    else if (old.nodeName !== node.nodeName) old.replaceWith(node)
    else if (old instanceof Element && node instanceof Element) update(old, node)
    else if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue
  })
}

/** Makes an element like a new one of its kind. @template {Element} E @param {E | undefined} old @param {E} node */
function update(old, node) {
  if (!old) return node
  for (const name of old.getAttributeNames()) if (!node.hasAttribute(name) && name !== "open") old.removeAttribute(name)
  for (const { name, value } of node.attributes) if (old.getAttribute(name) !== value) setAttribute(old, name, value)
  listen(old, listeners.get(node))
  render(old, [...node.childNodes])
  return old
}

/**
 * A key, a text that changes with the element, and a function that builds the element.
 * @typedef {[string, string, () => HTMLElement]} Keyed
 */

/** Children that are costly to build. Each stays in its place while its key does, so the browser keeps the position of the scroll. */
export class KeyedList {
  /** @type {Map<string, { version: string, element: HTMLElement }>} */
  #shown = new Map()

  /** @param {Element} parent */
  constructor(parent) {
    this.parent = parent
  }

  /** Returns whether any element was built. @param {Keyed[]} wanted */
  show(wanted) {
    const [before, keys] = [this.#shown, new Set(wanted.map(([key]) => key))]
    for (const [key, { element }] of before) if (!keys.has(key)) element.remove()
    let [next, hasBuilt] = [this.parent.firstChild, false]
    this.#shown = new Map()
    for (const [key, version, build] of wanted) {
      const old = before.get(key)
      const element = old?.version === version ? old.element : update(old?.element, build())
      hasBuilt ||= old?.version !== version
      if (element === next) next = next.nextSibling
      else this.parent.insertBefore(element, next)
      this.#shown.set(key, { version, element })
    }
    return hasBuilt
  }
}

/**
 * A function that runs `work` soon, at most once in the time that `pauseMs` returns.
 * @param {() => void} work
 * @param {() => number} pauseMs
 * @param {AbortSignal} signal
 */
export function throttle(work, pauseMs, signal) {
  let [isDue, lastAt] = [false, -Infinity]
  const run = () => {
    ;[isDue, lastAt] = [false, performance.now()]
    if (!signal.aborted) work()
  }
  return () => {
    if (!isDue) setTimeout(run, lastAt + pauseMs() - performance.now())
    isDue = true
  }
}

/**
 * A listener for `submit` that receives the texts of the form by their names.
 * @param {(value: (name: string) => string, form: HTMLFormElement) => unknown} submit
 * @returns {Listener}
 */
export const onSubmit = (submit) => (event) => {
  event.preventDefault()
  const values = new FormData(event.currentTarget, event.submitter)
  submit((name) => String(values.get(name) ?? ""), event.currentTarget)
}

/** Runs a click's action unless a second click follows, with which people select a word. @param {() => void} action @returns {Listener} */
export const onSingleClick = (action) => (event) => {
  clearTimeout(clickTimer)
  if (event.detail < 2)
    clickTimer = setTimeout(() => event.target.isConnected && getSelection()?.isCollapsed && action(), event.detail * 300)
}
let clickTimer = 0
