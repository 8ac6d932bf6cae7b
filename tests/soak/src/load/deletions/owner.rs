//! Sends the steps of a person as requests, and compares the streams with the model.

use std::sync::Arc;

use serde_json::Value;
use ursula_tests::Response;

use super::BUCKET;
use crate::client::Request;
use crate::load::Shared;
use crate::load::caller::Caller;
use crate::load::features::{expect, parse};
use crate::model::{Owned, Person, Step, fail};
use crate::violation::{Violation, ViolationKind};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");

/// How an erasure selects the streams of a person.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Selector {
    Prefix,
    /// The first name with its forks.
    Name,
    /// An attribute, in the whole bucket. Like `Prefix` if the servers cannot do that.
    Attribute,
}

pub(super) struct Owner {
    pub(super) caller: Caller,
    /// Whether a gateway or the feature level was too old for conditions.
    has_old_servers: bool,
}

impl Owner {
    pub(super) fn new(shared: &Arc<Shared>, at: usize) -> Owner {
        Owner { caller: Caller::new(shared, at), has_old_servers: false }
    }

    /// Takes a step, and checks its stream at another gateway.
    pub(super) async fn take(&mut self, person: &mut Person, step: Step) -> Result<(), Violation> {
        let before = person.clone();
        let index = person.apply(step);
        if !self.send(&before, step, &person.streams[index]).await? {
            person.freeze(&person.streams[index].name.clone());
        }
        self.caller.turn();
        match step {
            Step::Create | Step::Append(_) | Step::Publish(_) | Step::Fork(_) => Ok(()),
            Step::UndeleteInUse(_) => self.list(person).await.map(drop),
            Step::Delete(_) => self.check_missing(&person.streams[index].name).await,
            Step::Undelete(_) | Step::UndeleteAs(_) => {
                self.caller.shared.checked.count("undeletes");
                self.check_stream(&mut person.streams[index]).await
            }
        }
    }

    /// Sends a step that results in `stream`. Returns whether no earlier copy may be applied.
    async fn send(&mut self, before: &Person, step: Step, stream: &Owned) -> Result<bool, Violation> {
        let (own, text): (String, String);
        let (mut path, mut body, mut headers) = (format!("{BUCKET}/{}", stream.name), "", vec![TEXT]);
        let attributes = format!(r#"{{"person":"{}"}}"#, before.prefix());
        if matches!(step, Step::Create | Step::Fork(_)) {
            headers.push(("Stream-Attributes", &attributes));
        }
        // The status of the first copy that is applied, and that of a later one.
        let (method, statuses) = match step {
            Step::Create => {
                body = &stream.content;
                ("PUT", [201, 200])
            }
            Step::Append(index) => {
                // A stream that was created with a message has no producer before its second one.
                let seq = before.streams[index].appends - u32::from(stream.name == before.first_name());
                (own, text) = (seq.to_string(), before.message(index));
                headers.extend([("Producer-Id", "owner"), ("Producer-Epoch", "0"), ("Producer-Seq", &own)]);
                body = &text;
                ("POST", [200, 204])
            }
            Step::Publish(_) => {
                let (response, _) = self.caller.send(&Request::new("HEAD", &path), &[200]).await?;
                path = format!("{path}/snapshot/{}", next_offset(&response));
                body = stream.snapshot.as_deref().unwrap_or_default();
                ("PUT", [201, 200])
            }
            Step::Fork(source) => {
                own = format!("{BUCKET}/{}", before.streams[source].name);
                headers.push(("Stream-Forked-From", &own));
                ("PUT", [201, 200])
            }
            Step::Delete(_) => ("DELETE", [204, 404]),
            Step::Undelete(index) => {
                path = self.undelete_path(before, index).await?;
                ("POST", [201, 200])
            }
            Step::UndeleteInUse(index) => {
                path = self.undelete_path(before, index).await?;
                ("POST", [409, 409])
            }
            Step::UndeleteAs(index) => {
                path = format!("{}&as={}", self.undelete_path(before, index).await?, stream.name);
                ("POST", [201, 200])
            }
        };
        let request = Request { method, path: &path, headers: &headers, body: body.as_bytes() };
        match self.caller.send(&request, &statuses).await? {
            (response, true) if response.status != statuses[0] => {
                fail(ViolationKind::Unexpected, format!("{} for the only copy of {method} {path}", response.status))
            }
            (_, is_clean) => Ok(is_clean),
        }
    }

    async fn undelete_path(&mut self, person: &Person, index: usize) -> Result<String, Violation> {
        let (listed, Owned { name, content, .. }) = (self.list(person).await?, &person.streams[index]);
        let entry = listed.iter().find(|entry| entry["name"] == *name && entry["bytes"] == content.len());
        let id = entry.and_then(|entry| entry["id"].as_str()).unwrap_or_default();
        Ok(format!("{BUCKET}/__ds/undelete/{name}?id={id}"))
    }

    /// Erases a person, often in pieces. Returns the id of the erasure.
    pub(super) async fn erase(&mut self, person: &mut Person, selector: Selector) -> Result<String, Violation> {
        let matching = format!("{BUCKET}/__ds/erasures?matching=true&where=/person={}", person.prefix());
        let has_pieces = !person.streams.is_empty() && self.preview(person, &matching).await?;
        let mut path = match selector {
            Selector::Name => format!("{BUCKET}/__ds/erasures?stream={}", person.first_name()),
            Selector::Attribute if has_pieces => matching,
            Selector::Prefix | Selector::Attribute => format!("{BUCKET}/__ds/erasures?prefix={}", person.prefix()),
        };
        if has_pieces {
            path += ["&limit=1", "&limit=2", ""][person.number as usize % 3];
        }
        if selector == Selector::Name && person.has_forks() {
            self.send_pieces(person, &path, 409).await?;
            self.list(person).await?;
            path += "&forks=true";
        }
        let last = self.send_pieces(person, &path, 202).await?;
        person.streams.clear();
        if !person.has_late_copies() {
            self.caller.turn();
            self.check_erased(person).await?;
        }
        Ok(last["id"].as_str().unwrap_or_default().to_owned())
    }

    /// Sends each piece of an erasure to another gateway. Returns the last response, which must have this status.
    async fn send_pieces(&mut self, person: &mut Person, first: &str, status: u16) -> Result<Value, Violation> {
        let mut path = first.to_owned();
        loop {
            let (response, is_clean) = self.caller.send(&Request::new("POST", &path), &[202, status]).await?;
            if !is_clean {
                person.freeze(&person.first_name());
            }
            let piece = parse(&response.text())?;
            let Some(next) = piece["next"].as_str() else { return expect(&response, &[status]).map(|()| piece) };
            let next = format!("{first}&after={next}");
            // A piece makes progress, and erases nothing before a refusal.
            let is_right = if piece["streams"] == 0 { next != path } else { status == 202 };
            if !is_right {
                return fail(ViolationKind::Unexpected, format!("{piece} for POST {path}"));
            }
            self.caller.shared.checked.count("erasure_pieces");
            self.caller.turn();
            path = next;
        }
    }

    /// Checks the preview of an erasure with conditions. Returns whether there was one.
    async fn preview(&mut self, person: &Person, path: &str) -> Result<bool, Violation> {
        if self.has_old_servers {
            return Ok(false);
        }
        let Some(response) = self.caller.try_get(path).await else { return Ok(false) };
        expect(&response, &[200, 405, 408, 429, 503, 504])?;
        if response.status != 200 {
            self.has_old_servers = response.status == 405 || response.has_code("upgrade_pending");
            return Ok(false);
        }
        let mut page = parse(&response.text())?;
        let mut listed = Vec::new();
        loop {
            for stream in page["streams"].as_array().into_iter().flatten() {
                listed.push((stream["name"].as_str().unwrap_or_default().to_owned(), stream["deleted"] == true));
            }
            let Some(next) = page["next"].as_str() else { break };
            page = parse(&self.caller.get(&format!("{path}&after={next}"), &[200]).await?.text())?;
        }
        self.caller.shared.checked.count("erasure_previews");
        person.check_preview(listed).map(|()| true)
    }

    /// Checks that no stream of the person exists or is kept. Sends nothing that a node would store.
    pub(super) async fn check_erased(&mut self, person: &Person) -> Result<(), Violation> {
        self.list(&Person::new(person.number)).await?;
        let response = self.caller.get(&format!("{BUCKET}?list&prefix={}", person.prefix()), &[200]).await?;
        match parse(&response.text())?["streams"].as_array() {
            Some(streams) if streams.is_empty() => self.check_missing(&person.first_name()).await,
            _ => fail(ViolationKind::Returned, format!("erased streams are listed: {}", response.text())),
        }
    }

    /// Checks all streams of a person.
    pub(super) async fn check(&mut self, person: &mut Person) -> Result<(), Violation> {
        self.list(person).await?;
        for stream in person.streams.iter_mut().filter(|stream| !stream.is_kept) {
            self.check_stream(stream).await?;
        }
        Ok(())
    }

    async fn check_missing(&mut self, name: &str) -> Result<(), Violation> {
        self.caller.send(&Request::new("HEAD", &format!("{BUCKET}/{name}")), &[404]).await.map(drop)
    }

    /// Lists and checks the deleted streams of a person.
    async fn list(&mut self, person: &Person) -> Result<Vec<Value>, Violation> {
        let response = self.caller.get(&format!("{BUCKET}/__ds/deleted?prefix={}", person.prefix()), &[200]).await?;
        let Value::Array(listed) = parse(&response.text())?["streams"].take() else {
            return fail(ViolationKind::Unexpected, format!("not a list: {}", response.text()));
        };
        let entry = |entry: &Value| {
            (
                entry["name"].as_str().unwrap_or_default().to_owned(),
                entry["bytes"].as_u64().unwrap_or_default() as usize,
            )
        };
        person.check_deleted(listed.iter().map(entry).collect())?;
        Ok(listed)
    }

    /// Reads a stream from its start and from its bookmark, and its snapshot.
    async fn check_stream(&mut self, stream: &mut Owned) -> Result<(), Violation> {
        let (content, tail) = self.read(&stream.name, "-1").await?;
        stream.check_content(0, &content)?;
        if let Some((offset, from)) = stream.bookmark.replace((tail, content.len())) {
            stream.check_content(from, &self.read(&stream.name, &offset).await?.0)?;
        }
        let response = self.caller.get(&format!("{BUCKET}/{}/snapshot", stream.name), &[200, 404]).await?;
        stream.check_snapshot((response.status == 200).then(|| response.text()))
    }

    /// The content from an offset on, and the tail.
    async fn read(&mut self, name: &str, offset: &str) -> Result<(String, String), Violation> {
        let (mut content, mut offset) = (String::new(), offset.to_owned());
        loop {
            let response = self.caller.get(&format!("{BUCKET}/{name}?offset={offset}"), &[200]).await?;
            content += &response.text();
            offset = next_offset(&response).to_owned();
            if response.header("stream-up-to-date").is_some() {
                return Ok((content, offset));
            }
        }
    }
}

fn next_offset(response: &Response) -> &str {
    response.header("stream-next-offset").unwrap_or_default()
}
