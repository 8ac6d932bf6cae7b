// The entry of `ursula-client/claude`. `index.ts` explains the name of the folder.

export * from "../claude.js"
