// The entry of `ursula-client/yjs`. `index.ts` explains the name of the folder.

export * from "../yjs.js"
