// The entry of `ursula-client/ai-sdk`. `index.ts` explains the name of the folder.

export * from "../ai-sdk.js"
