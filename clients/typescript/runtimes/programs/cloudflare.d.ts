// The part of workerd's own module that the worker uses.
declare module "cloudflare:workers" {
  export const env: { URSULA_URL: string }
  export function waitUntil(work: Promise<unknown>): void
}
