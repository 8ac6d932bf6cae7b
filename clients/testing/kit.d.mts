// The types of `kit.mjs`, for the tests in TypeScript.

/** A test or a suite, which ends what it has started. */
export interface Owner {
  after(end: () => unknown): void
}
export interface Started {
  url: string
  stop(signal?: string): Promise<void>
}

export const PATIENCE_MS: number
export const DEV: string[]
export const CHROMIUM: string | undefined
export function keepLog(owner: Owner, child: object): string[]
export function logsOfAll(): string
export function program(): string
export function start(owner: Owner, file: string, args: string[], env?: Record<string, string>): Promise<Started>
export function seedsOf(byDefault: number): number[]
export function generator(seed: number): (limit: number) => number
export function launchBrowser(owner: Owner, chromium: unknown): Promise<any>
