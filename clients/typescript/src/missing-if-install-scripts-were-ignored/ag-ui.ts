// The entry of `ursula-client/ag-ui`. `index.ts` explains the name of the folder.

export * from "../ag-ui.js"
