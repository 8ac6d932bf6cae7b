// What programs import from `ursula-client/ai-sdk`. See docs/reference/ai-sdk.md.

export type { Generate, GenerateOptions } from "./ai-sdk/answer.js"
export { UrsulaChats } from "./ai-sdk/chats.js"
export type { ChatsOptions } from "./ai-sdk/chats.js"
export type { ChatRecord } from "./ai-sdk/log.js"
export type { ChatRequest } from "./ai-sdk/requests.js"
export type { FollowedChat } from "./ai-sdk/session.js"
export { UrsulaChatTransport } from "./ai-sdk/transport.js"
export type { TransportOptions } from "./ai-sdk/transport.js"
