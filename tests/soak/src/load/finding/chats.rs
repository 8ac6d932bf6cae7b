//! Reads of old messages of chats that span many objects.
//!
//! One writer appends to a few chats, and between their messages enough to other streams to fill objects and segments.
//! Each message is read once while it is new. Later reads must return the same offset, time and content.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;
use ursula_tests::noise;

use super::{PAGES_MAX, endless, entries, header};
use crate::client::Request;
use crate::load::Shared;
use crate::load::caller::Caller;
use crate::load::features::JSON;
use crate::model::{Entry, compare};
use crate::violation::Violation;

const BUCKET: &str = "/chats";
const CHATS: usize = 4;
/// Its records do not shrink, so their objects stay too large for a merge in the simulation.
const KEPT: &str = "/chats/kept";
const KEPT_BYTES: usize = 20 << 10;
/// Its records are soon trimmed, so their objects are rewritten.
const TRIMMED: &str = "/chats/trimmed";
const TRIMMED_BYTES: usize = 60 << 10;
const RETENTION: (&str, &str) = ("Stream-Retention-Max-Bytes", "500000");
const BYTES: (&str, &str) = ("Content-Type", "application/octet-stream");
/// The most messages of one question.
const MESSAGES_MAX: usize = 30;
const PAUSE: Duration = Duration::from_millis(30);

struct Chat {
    path: String,
    entries: Vec<Entry>,
}

impl Shared {
    /// Runs until the load stops, and then reads all chats.
    pub(in crate::load) async fn run_chats(self: Arc<Self>) {
        let mut asked = JoinSet::new();
        self.findings.check("chats", self.write_chats(&mut asked).await);
        asked.join_all().await;
    }

    async fn write_chats(self: &Arc<Self>, asked: &mut JoinSet<()>) -> Result<(), Violation> {
        let mut random = StdRng::seed_from_u64(self.options.seed ^ (0xc4a7 << 32));
        let mut caller = Caller::new(self, 0);
        let mut chats = create(&mut caller).await?;
        while !self.stops() {
            chats[random.random_range(0..CHATS)].append(&mut caller).await?;
            fill(&mut caller, &mut random).await?;
            while asked.try_join_next().is_some() {}
            // All chats are read at once, as in a search, so that they share fetches.
            if asked.is_empty() && random.random_ratio(1, 4) {
                for chat in chats.iter().filter(|chat| !chat.entries.is_empty()) {
                    let question = chat.some_question(&mut random);
                    asked.spawn(self.clone().ask_chat(question, random.random_range(0..6)));
                }
            }
            sleep(PAUSE).await;
        }
        for chat in chats.iter().filter(|chat| !chat.entries.is_empty()) {
            asked.spawn(self.clone().ask_chat(chat.some_question(&mut random), 0));
            asked.spawn(self.clone().ask_chat(chat.question(0..chat.entries.len(), Way::Offset), 1));
        }
        Ok(())
    }

    async fn ask_chat(self: Arc<Self>, question: Question, gateway: usize) {
        let found = question.ask(&mut Caller::new(&self, gateway)).await;
        self.checked.count("old_messages");
        let place = format!("{}&{}", question.path, question.start);
        self.findings.check(&place, found.and_then(|found| compare(&question.expected, &found)));
    }
}

async fn create(caller: &mut Caller) -> Result<Vec<Chat>, Violation> {
    let chat = |number| Chat { path: format!("{BUCKET}/{number}"), entries: Vec::new() };
    let chats: Vec<Chat> = (0..CHATS).map(chat).collect();
    caller.send(&Request::new("PUT", BUCKET), &[200, 201]).await?;
    for chat in &chats {
        caller.send(&Request { headers: &[JSON], ..Request::new("PUT", &chat.path) }, &[200, 201]).await?;
    }
    caller.send(&Request { headers: &[BYTES], ..Request::new("PUT", KEPT) }, &[200, 201]).await?;
    caller.send(&Request { headers: &[BYTES, RETENTION], ..Request::new("PUT", TRIMMED) }, &[200, 201]).await?;
    Ok(chats)
}

async fn fill(caller: &mut Caller, random: &mut StdRng) -> Result<(), Violation> {
    let (path, body) = match random.random_range(0..5) {
        0 | 1 => (KEPT, noise(random.random(), KEPT_BYTES)),
        2 => (TRIMMED, noise(random.random(), TRIMMED_BYTES)),
        _ => (TRIMMED, vec![1; TRIMMED_BYTES]),
    };
    // No client reads it, so its outcome may stay unknown.
    caller.send(&Request { headers: &[BYTES], body: &body, ..Request::new("POST", path) }, &[204, 424]).await.map(drop)
}

impl Chat {
    /// Appends a message, and reads its offset and its time. Long messages shrink, and short ones do not.
    async fn append(&mut self, caller: &mut Caller) -> Result<(), Violation> {
        let number = self.entries.len();
        let message = json!({ "number": number, "text": self.path.repeat(1 + number % 3 * 20) });
        let seq = number.to_string();
        let body = message.to_string();
        let headers = [JSON, ("Producer-Id", "chat"), ("Producer-Epoch", "0"), ("Producer-Seq", &seq)];
        let request = Request { headers: &headers, body: body.as_bytes(), ..Request::new("POST", &self.path) };
        caller.send(&request, &[200, 204]).await?;

        let tail = self.entries.last().map_or("-1", |last| &last.next);
        let path = format!("{}?format=records&offset={tail}", self.path);
        let new = entries(&caller.get(&path, &[200]).await?.text())?;
        let messages: Vec<_> = new.iter().map(|entry| &entry.data).collect();
        compare(&[&message], &messages).map_err(|violation| violation.seen(path))?;
        self.entries.extend(new);
        Ok(())
    }

    fn some_question(&self, random: &mut StdRng) -> Question {
        let first = random.random_range(0..self.entries.len());
        let end = self.entries.len().min(first + random.random_range(1..=MESSAGES_MAX));
        self.question(first..end, [Way::Offset, Way::Time, Way::Last][random.random_range(0..3)])
    }

    fn question(&self, mut range: Range<usize>, way: Way) -> Question {
        let first = &self.entries[range.start];
        let end = &self.entries[range.end - 1].next;
        let (query, start) = match way {
            Way::Offset => (format!("until={end}"), format!("offset={}", first.offset)),
            Way::Time => {
                range.start = self.entries.partition_point(|entry| entry.time < first.time);
                (format!("until={end}"), format!("at={}", first.time))
            }
            Way::Last => (format!("last={}", range.len()), format!("before={end}")),
        };
        let path = format!("{}?format=records&{query}", self.path);
        Question { way, path, start, expected: self.entries[range].to_vec() }
    }
}

/// How a question names its first message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Offset,
    Time,
    Last,
}

struct Question {
    way: Way,
    path: String,
    /// The parameter that only the first page has.
    start: String,
    expected: Vec<Entry>,
}

impl Question {
    async fn ask(&self, caller: &mut Caller) -> Result<Vec<Entry>, Violation> {
        let mut found = Vec::new();
        let mut start = self.start.clone();
        for _ in 0..PAGES_MAX {
            let response = caller.get(&format!("{}&{start}", self.path), &[200]).await?;
            let page = entries(&response.text())?;
            if self.way == Way::Last {
                found.splice(..0, page);
                if let Some(surplus) = found.len().checked_sub(self.expected.len()) {
                    return Ok(found.split_off(surplus));
                }
                start = format!("before={}", header(&response, "stream-start-offset")?);
            } else {
                found.extend(page);
                start = format!("offset={}", header(&response, "stream-next-offset")?);
            }
            if header(&response, "stream-has-more")? == "false" {
                return Ok(found);
            }
        }
        endless(&self.path)
    }
}
