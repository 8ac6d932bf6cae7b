// What all copies of this package in a process have in common. Next.js, for one, bundles a copy for pages and one for routes,
// and a program passes its client between them. So no module keeps state about clients or connections to itself.

/** Other versions may keep other things under the same names. A test compares this with `package.json`. */
export const VERSION = "0.6.0"

const REGISTRY = Symbol.for(`ursula-client ${VERSION}`)

/** The one value of this name in the process. The copy that asks first creates it. */
export function shared<T>(name: string, create: () => T): T {
  const holder = globalThis as { [REGISTRY]?: Map<string, unknown> }
  const values = (holder[REGISTRY] ??= new Map())

  if (!values.has(name)) values.set(name, create())
  return values.get(name)
}

/** Makes `instanceof` accept the instances of the same class in any other copy. Subclasses keep the usual test. */
export function brand(type: Function, name: string): void {
  const mark = Symbol.for(`ursula-client ${name}`)

  function hasInstance(this: Function, value: unknown): boolean {
    return this === type ? mark in Object(value) : Object.prototype.isPrototypeOf.call(this.prototype, value as object)
  }

  Object.defineProperty(type.prototype, mark, { value: true })
  Object.defineProperty(type, Symbol.hasInstance, { value: hasInstance })
}
