import { useEffect, useState } from "react"
import { chatId } from "ursula-client/ai-sdk"
import type { ChatMatch } from "ursula-client/ai-sdk"
import { useStreams } from "ursula-client/react"

import { linkTo, openNewChat } from "./route.ts"
import { call } from "./session.ts"
import type { Session } from "./session.ts"

const TYPING_MS = 250

interface Props {
  session: Session
  openChat: string | null
  onChoose: () => void
}

export function Sidebar({ session, openChat, onChoose }: Props) {
  const [text, setText] = useState("")

  return (
    <aside>
      <button className="primary" onClick={() => (openNewChat(), onChoose())}>New chat</button>
      <input type="search" aria-label="Search" placeholder="Search messages" value={text} onChange={(event) => setText(event.target.value)} />
      <nav>{text.trim() ? <Matches key={text} text={text.trim()} onChoose={onChoose} /> : <Chats {...{ session, openChat, onChoose }} />}</nav>
      <footer>
        <span>{session.user}</span>
        <button onClick={() => call("DELETE", "session").then(() => location.assign("/"), alert)}>Sign out</button>
      </footer>
    </aside>
  )
}

function Chats({ session: { client, prefix }, openChat, onChoose }: Props) {
  const list = useStreams<{ title?: string; status?: string }>(client, { prefix, order: "recent", limit: 30 })

  const links = list.streams.map(({ name, attributes }) => {
    const id = chatId(name.slice(prefix.length))!
    return (
      <a key={name} href={linkTo(id)} aria-current={id === openChat} data-status={attributes.status} onClick={onChoose}>
        {attributes.title ?? "Untitled"}
      </a>
    )
  })

  const problem = list.error?.message ?? (list.connection === "offline" && "Offline. This list may be old.")
  return (
    <>
      {problem ? <p role="alert">{problem}</p> : list.loading && <p className="muted">Loading…</p>}
      {links}
      {list.hasMore && <button onClick={list.loadMore}>Show more</button>}
    </>
  )
}

function Matches({ text, onChoose }: { text: string; onChoose: () => void }) {
  const [result, setResult] = useState<ChatMatch[] | Error>()

  useEffect(() => {
    const search = () => call<ChatMatch[]>("GET", `search?${new URLSearchParams({ text })}`).then(setResult, setResult)
    const timer = setTimeout(search, TYPING_MS)
    return () => clearTimeout(timer)
  }, [text])

  if (!result) return <p className="muted">Searching…</p>
  if (result instanceof Error) return <p role="alert">{result.message}</p>
  if (result.length === 0) return <p className="muted">No message has this text.</p>

  return result.map(({ chat, title, messageId, snippet }) => (
    <a key={`${chat} ${messageId}`} href={linkTo(chat!, messageId)} onClick={onChoose}>
      {title ?? "Untitled"}
      <small>{snippet}</small>
    </a>
  ))
}
