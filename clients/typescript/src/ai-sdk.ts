// What programs import from `ursula-client/ai-sdk`. See docs/reference/ai-sdk.md.

export type { Generate, GenerateOptions } from "./integrations/ai-sdk/answer.js"
export { UrsulaChats } from "./integrations/ai-sdk/chats.js"
export type { ChatOptions, ChatsOptions } from "./integrations/ai-sdk/chats.js"
export type { ChatRecord } from "./integrations/ai-sdk/records.js"
export type { ChatRequest } from "./integrations/ai-sdk/requests.js"
export type { ChatMatch } from "./integrations/ai-sdk/search.js"
export type { FollowedChat } from "./integrations/ai-sdk/session.js"
export type { ChatView, ChatViewOptions } from "./integrations/ai-sdk/store.js"
export { UrsulaChatTransport } from "./integrations/ai-sdk/transport.js"
export type { TransportOptions } from "./integrations/ai-sdk/transport.js"
export { idOf as chatId } from "./integrations/runs.js"
