// The entry of `ursula-client/react`. `index.ts` explains the name of the folder.

export * from "../react.js"
