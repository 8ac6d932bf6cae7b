//! Reads the content of a stream as it is stored, page by page, and follows it live. Content is returned when the offset after it is
//! known, so a lost connection causes neither a gap nor a repetition.

use std::collections::VecDeque;
use std::fmt::{self, Debug, Formatter};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use tokio::time::sleep;

use super::live::{Live, LiveEvent, Watchdog, invalid, retry_pause};
use crate::read::info::refuse_state;
use crate::transport::Transport;
use crate::transport::request::{Repeat, Request};
use crate::{ContentKind, Error, Offset, Position, START, Stream};

/// Requests pages of 4 MiB instead of the whole stream, which bounds memory and what a lost connection costs.
const PAGE_BYTES: u32 = 4 << 20;

/// A part of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Content {
    /// The form of the bytes.
    pub kind: ContentKind,
    /// The content; empty if only the position has changed.
    pub bytes: Bytes,
    /// The offset of the content.
    pub offset: Offset,
    /// The offset after the content.
    pub next: Offset,
    /// Whether this is the first content of a trimmed stream: what was before it is gone.
    pub after_trim: bool,
    /// Whether the stream is closed, and ends with this content.
    pub is_end: bool,
}

/// Reads the content of a stream.
pub struct Contents {
    transport: Transport,
    path: String,
    position: Position,
    source: Source,
    watchdog: Box<Watchdog>,
}

enum Source {
    Pages,
    Polls,
    /// An event stream that is not open yet.
    Events(ContentKind),
    Live {
        connection: Box<Live>,
        events: VecDeque<(LiveEvent, String)>,
        /// The content whose end offset has not arrived yet.
        content: Bytes,
        kind: ContentKind,
    },
    /// Everything was returned.
    End,
}

impl Stream {
    /// The stored content from a position on, without the boundaries of records, until the stream is closed.
    pub fn contents(&self, from: impl Into<Position>) -> Contents {
        let (transport, path, position) = (self.transport().following(), self.path(), from.into());
        Contents { transport, path, position, source: Source::Pages, watchdog: Box::default() }
    }
}

impl Contents {
    /// The next part. `None` after the end of a closed stream.
    ///
    /// # Errors
    /// The stream is missing or was trimmed, the token does not permit reading, or the server was away for too long.
    pub async fn next(&mut self) -> Result<Option<Content>, Error> {
        loop {
            let next = match &mut self.source {
                Source::End => return Ok(None),
                Source::Pages => Some(self.page(false).await?),
                Source::Polls => Some(self.page(true).await?),
                Source::Events(kind) => {
                    let (kind, path) = (*kind, format!("{}?{}&live=sse", self.path, self.position.query()));
                    let connection = Box::new(Live::open(&self.transport, &path, &mut self.watchdog).await?.checked()?);
                    self.source = Source::Live { connection, events: VecDeque::new(), content: Bytes::new(), kind };
                    None
                }
                Source::Live { connection, events, content, kind } => {
                    if events.is_empty() {
                        events.extend(connection.events(&mut self.watchdog).await?);
                    }
                    match events.pop_front().map(|(event, _)| event) {
                        Some(LiveEvent::Data(data)) => {
                            *content = if connection.in_base64() { decode(&data)? } else { data.into() };
                            None
                        }
                        Some(LiveEvent::Control(control)) => {
                            let next = control.stream_next_offset.ok_or_else(|| invalid("no offset"))?;
                            let (bytes, next) = (std::mem::take(content), Offset::from(&*next));
                            let offset =
                                if let Position::Offset(at) = &self.position { at.clone() } else { next.clone() };
                            Some(Content {
                                kind: *kind,
                                bytes,
                                offset,
                                next,
                                after_trim: false,
                                is_end: control.stream_closed,
                            })
                        }
                        Some(LiveEvent::Other(..)) => None,
                        None if self.watchdog.has_alarm() => {
                            self.source = Source::Events(*kind);
                            None
                        }
                        // The next page reports the reason, if there is one.
                        Some(LiveEvent::Error) | None => {
                            sleep(retry_pause(connection)).await;
                            self.source = Source::Pages;
                            None
                        }
                    }
                }
            };
            if let Some(content) = next {
                let is_empty = content.bytes.is_empty() || content.kind == ContentKind::Json && content.bytes == "[]";
                if !is_empty && self.is_at(&content.next) {
                    return Err(Error::stuck(content.next.as_str()));
                }
                self.position = Position::Offset(content.next.clone());
                if content.is_end {
                    self.source = Source::End;
                }
                return Ok(Some(content));
            }
        }
    }

    fn is_at(&self, offset: &Offset) -> bool {
        matches!(&self.position, Position::Offset(position) if position == offset)
    }

    /// The next page; with `waits`, at the tail also one that is not there yet.
    async fn page(&mut self, waits: bool) -> Result<Content, Error> {
        let how = if waits { "live=long-poll".to_owned() } else { format!("limit={PAGE_BYTES}") };
        let path = format!("{}?{}&{how}", self.path, self.position.query());
        let transport = if waits { self.transport.long_polling() } else { self.transport.hedged() };
        let response = transport.send(&Request::new(Method::GET, path, Repeat::Read)).await?;
        refuse_state(&response.headers)?;
        let kind = response.header("content-type").map_or(ContentKind::Binary, ContentKind::of);
        let (next, is_tail) = (response.next_offset()?, response.is("stream-up-to-date"));
        if !is_tail && !waits && self.is_at(&next) {
            return Err(Error::stuck(next.as_str()));
        }
        let is_end = is_tail && response.is("stream-closed");
        if is_tail && !is_end && !waits {
            self.source = if kind == ContentKind::Text { Source::Polls } else { Source::Events(kind) };
        }
        let earliest = response.header("stream-earliest-offset");
        let after_trim = earliest.is_some() && self.position == Position::Start;
        let offset = match &self.position {
            Position::Offset(offset) => offset.clone(),
            Position::Start | Position::Time(_) => Offset::from(earliest.unwrap_or(START)),
            Position::Now => next.clone(),
        };
        Ok(Content { kind, bytes: response.body, offset, next, after_trim, is_end })
    }
}

impl Debug for Contents {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Contents").field("path", &self.path).field("position", &self.position).finish_non_exhaustive()
    }
}

fn decode(data: &[u8]) -> Result<Bytes, Error> {
    let text: Vec<u8> = data.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    STANDARD.decode(text).map(Bytes::from).map_err(invalid)
}
