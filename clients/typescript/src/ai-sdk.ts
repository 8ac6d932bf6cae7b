// What programs import from `ursula-client/ai-sdk`. See docs/reference/ai-sdk.md.

export type { Generate, GenerateOptions } from "./integrations/ai-sdk/answer.js"
export { UrsulaChats } from "./integrations/ai-sdk/chats.js"
export type { ChatsOptions } from "./integrations/ai-sdk/chats.js"
export type { ChatRecord } from "./integrations/ai-sdk/log.js"
export type { ChatRequest } from "./integrations/ai-sdk/requests.js"
export type { FollowedChat } from "./integrations/ai-sdk/session.js"
export { UrsulaChatTransport } from "./integrations/ai-sdk/transport.js"
export type { TransportOptions } from "./integrations/ai-sdk/transport.js"
