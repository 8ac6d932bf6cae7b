// The types of `compile.mjs`.
export function compile(name: string): string
