// The entry of `ursula-client/batching`. `index.ts` explains the name of the folder.

export * from "../batching.js"
