import type { UIMessage } from "ai"
import { memo, useCallback, useEffect, useRef, useState } from "react"
import type { ChatView } from "ursula-client/ai-sdk"
import { useUrsulaChat } from "ursula-client/react"

import { Composer, saveDraft } from "./Composer.tsx"
import { linkTo, openNewChat } from "./route.ts"
import { call } from "./session.ts"
import type { Session } from "./session.ts"

interface Props {
  session: Session
  id: string
  /** The message that a search has found. */
  target: string | null
  onMenu: () => void
}

export function Conversation({ session: { transport }, id, target, onMenu }: Props) {
  const chat = useUrsulaChat({ id, transport, last: 50 })
  const [failure, setFailure] = useState<Error>()

  const lacksTarget = target !== null && chat.hasEarlier && !chat.messages.some((message) => message.id === target)
  useEffect(() => {
    if (lacksTarget) void chat.loadEarlier()
  }, [lacksTarget, chat.messages.length, chat.loadEarlier])

  // The column is reversed, so its top is the newest message.
  const scroller = useRef<HTMLDivElement>(null)
  useEffect(() => {
    if (chat.status === "submitted") scroller.current?.scrollTo({ top: 0 })
  }, [chat.status])

  const branch = useCallback(
    async (question: UIMessage) => {
      try {
        const other = await call<string>("POST", "branch", { id, before: question.id })
        saveDraft(other, textOf(question))
        location.hash = linkTo(other)
      } catch (error) {
        setFailure(error as Error)
      }
    },
    [id],
  )

  function remove() {
    if (confirm("Delete this chat? Its branches stay.")) call("DELETE", "chat", { id }).then(openNewChat, setFailure)
  }

  const problem = chat.connection === "offline" && !chat.error ? "Offline. Reconnecting…" : (chat.error ?? failure)?.message
  const isAnswering = chat.status === "submitted" || chat.status === "streaming"
  const isUnfinished = !isAnswering && chat.messages.length > 0 && (chat.status === "error" || chat.messages.at(-1)?.role === "user")

  return (
    <main>
      <header>
        <button className="menu" onClick={onMenu}>Chats</button>
        {chat.messages.length > 0 && <button onClick={remove}>Delete</button>}
      </header>
      <div className="scroller" ref={scroller}>
        <div className="messages" role="log">
          {chat.hasEarlier && <Earlier key={chat.messages[0]?.id} load={chat.loadEarlier} />}
          {chat.messages.length === 0 && !problem && <Empty chat={chat} />}
          {chat.messages.map((message) => (
            <Message key={message.id} message={message} isTarget={message.id === target} onBranch={branch} />
          ))}
          {isUnfinished && <button onClick={() => chat.regenerate()}>Answer again</button>}
        </div>
      </div>
      {problem && <p role="alert">{problem}</p>}
      <Composer chat={chat} />
    </main>
  )
}

function Empty({ chat }: { chat: ChatView }) {
  if (chat.loading) return <p className="empty muted">Loading…</p>
  return <h1 className="empty">{chat.isDeleted ? "This chat was deleted." : "How can I help?"}</h1>
}

/** Loads when it comes into view. */
function Earlier({ load }: { load: () => Promise<void> }) {
  const observe = useCallback(
    (button: HTMLButtonElement) => {
      const observer = new IntersectionObserver(([entry]) => entry?.isIntersecting && load())
      observer.observe(button)
      return () => observer.disconnect()
    },
    [load],
  )
  return <button ref={observe} onClick={load}>Earlier messages</button>
}

interface MessageProps {
  message: UIMessage
  isTarget: boolean
  onBranch: (question: UIMessage) => void
}

const Message = memo(function Message({ message, isTarget, onBranch }: MessageProps) {
  // An image element runs no script, and loads nothing from elsewhere with such a URL.
  const images = message.parts.flatMap((part) => (part.type === "file" && part.url.startsWith("data:image/") ? [part] : []))
  const text = textOf(message)

  return (
    <article className={message.role} data-target={isTarget} ref={isTarget ? reveal : undefined}>
      {images.map(({ url, filename }, index) => <img key={index} src={url} alt={filename ?? "An image"} />)}
      {text && <p>{text}</p>}
      {message.role === "user" && <button onClick={() => onBranch(message)}>Branch</button>}
    </article>
  )
})

function reveal(element: HTMLElement | null): void {
  element?.scrollIntoView({ block: "center" })
}

function textOf({ parts }: UIMessage): string {
  return parts.map((part) => (part.type === "text" ? part.text : "")).join("")
}
