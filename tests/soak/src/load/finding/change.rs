//! The changes of a seeker: it creates, forks, appends to, trims and deletes streams, and changes their attributes.

use rand::RngExt as _;
use serde_json::{Value, json};

use super::{BUCKET, Seeker, header};
use crate::client::Request;
use crate::load::features::parse;
use crate::model::{Run, fail};
use crate::violation::{Violation, ViolationKind};

/// The text of a message that no filter matches.
pub(super) const FILLER: &str = "-";
const STREAMS_MAX: usize = 7;

impl Seeker {
    /// Changes a stream and scans it.
    pub(super) async fn change(&mut self) -> Result<(), Violation> {
        if self.runs.len() < 2 {
            return self.create(None).await;
        }
        let (name, has_room) = (self.some_name(), self.runs.len() < STREAMS_MAX);
        match self.random.random_range(0..16) {
            0 if has_room => self.create(None).await,
            1..4 if has_room => self.create(Some(&name)).await,
            4 => self.trim(&name).await,
            5 if self.runs.len() > 2 => self.delete(&name).await,
            6 | 7 => self.patch(&name).await,
            _ => self.append_some(&name).await,
        }
    }

    pub(super) async fn delete_all(&mut self) -> Result<(), Violation> {
        for name in self.runs.keys().cloned().collect::<Vec<_>>() {
            self.delete(&name).await?;
        }
        Ok(())
    }

    /// Creates a stream, or a fork at any message of its source. Both can have a body.
    async fn create(&mut self, source: Option<&str>) -> Result<(), Violation> {
        self.count += 1;
        let name = format!("{}{}{}", self.pick(&["", "", "a/", "b/c/"]), self.count % 3, self.count);
        let name = format!("{}{name}", self.prefix);
        let mut run = Run { is_json: self.random.random_ratio(3, 4), ..Run::default() };
        let mut headers = Vec::new();
        if let Some(source) = source {
            run = self.runs[source].clone();
            let (kept, at) = self.some_cut(&run);
            run.written.truncate(kept);
            headers.extend([("Stream-Forked-From", format!("{BUCKET}/{source}")), ("Stream-Fork-Offset", at)]);
        }
        run.attributes =
            self.pick(&[json!({}), json!({"status": "running"}), json!({"status": "failed", "user": "a"})]);
        if run.attributes != json!({}) {
            headers.push(("Stream-Attributes", run.attributes.to_string()));
        }
        let messages = if self.random.random_ratio(2, 3) { self.some_messages(run.is_json) } else { Vec::new() };
        headers.push(("Content-Type", content_type(&run).to_owned()));
        let headers: Vec<(&str, &str)> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let (path, body) = (format!("{BUCKET}/{name}"), body(&messages));
        let request = Request { headers: &headers, body: body.as_bytes(), ..Request::new("PUT", &path) };
        if !self.caller.send(&request, &[200, 201]).await?.1 {
            self.undeletable.insert(name.clone());
        }
        run.written.extend(messages);
        self.runs.insert(name.clone(), run);
        self.scan(&name).await
    }

    pub(super) async fn append_some(&mut self, name: &str) -> Result<(), Violation> {
        let messages = self.some_messages(self.runs[name].is_json);
        self.append(name, messages).await
    }

    /// Moves a stream to the front of the recent ones, without changing the result of a filter.
    pub(super) async fn append_filler(&mut self, name: &str) -> Result<(), Violation> {
        let filler = if self.runs[name].is_json { json!({"kind": "token", "text": FILLER}) } else { FILLER.into() };
        self.append(name, vec![filler]).await
    }

    async fn append(&mut self, name: &str, messages: Vec<Value>) -> Result<(), Violation> {
        let run = self.runs.get_mut(name).expect("only known streams are changed");
        let seq = self.seqs.entry(name.to_owned()).and_modify(|seq| *seq += 1).or_default().to_string();
        let headers = [
            ("Content-Type", content_type(run)),
            ("Producer-Id", "seeker"),
            ("Producer-Epoch", "0"),
            ("Producer-Seq", &seq),
        ];
        let (path, body) = (format!("{BUCKET}/{name}"), body(&messages));
        let request = Request { headers: &headers, body: body.as_bytes(), ..Request::new("POST", &path) };
        self.caller.send(&request, &[200, 204]).await?;
        run.written.extend(messages);
        self.scan(name).await
    }

    async fn trim(&mut self, name: &str) -> Result<(), Violation> {
        let (trimmed, at) = self.some_cut(&self.runs[name].clone());
        self.caller.send(&Request::new("DELETE", &format!("{BUCKET}/{name}?before={at}")), &[204]).await?;
        self.runs.entry(name.to_owned()).and_modify(|run| run.trimmed = run.trimmed.max(trimmed));
        self.scan(name).await
    }

    async fn delete(&mut self, name: &str) -> Result<(), Violation> {
        if !self.undeletable.contains(name) {
            self.caller.send(&Request::new("DELETE", &format!("{BUCKET}/{name}")), &[204, 404, 410]).await?;
            self.runs.remove(name);
        }
        Ok(())
    }

    /// Each patch has a new revision and a condition, so a late copy is refused.
    async fn patch(&mut self, name: &str) -> Result<(), Violation> {
        let path = format!("{BUCKET}/__ds/attributes/{name}");
        let etag = self.check_attributes(&path, name).await?;
        self.count += 1;
        let status = self.pick(&[json!("running"), json!("failed"), Value::Null]);
        let patch = json!({"revision": self.count, "status": status});
        let (headers, body) = ([("If-Match", etag.as_str())], patch.to_string());
        let request = Request { headers: &headers, body: body.as_bytes(), ..Request::new("PATCH", &path) };
        let (response, is_clean) = self.caller.send(&request, &[204, 412]).await?;
        if is_clean && response.status == 412 {
            return fail(ViolationKind::Unexpected, format!("412 for the only copy of PATCH {path}"));
        }
        let attributes = self.runs.get_mut(name).and_then(|run| run.attributes.as_object_mut());
        let attributes = attributes.expect("a known stream has attributes");
        attributes.extend([("revision".to_owned(), self.count.into()), ("status".to_owned(), status)]);
        attributes.retain(|_, value| !value.is_null());
        self.caller.turn();
        self.caller.shared.checked.count("attributes");
        self.check_attributes(&path, name).await.map(drop)
    }

    /// Returns their `ETag`.
    async fn check_attributes(&mut self, path: &str, name: &str) -> Result<String, Violation> {
        let (response, expected) = (self.caller.get(path, &[200]).await?, &self.runs[name].attributes);
        match parse(&response.text())? {
            found if found == *expected => header(&response, "etag"),
            found => fail(ViolationKind::Stale, format!("{path} has {found} instead of {expected}")),
        }
    }

    /// An offset between the messages of a stream, and the number of written messages before it.
    pub(super) fn some_cut(&mut self, run: &Run) -> (usize, String) {
        let index = self.random.random_range(0..=run.entries.len());
        let offset = run.entries.get(index).map_or(&run.tail, |entry| &entry.offset);
        (run.written.len() - run.entries.len() + index, offset.clone())
    }

    /// The messages of one append. Long ones push others out of memory, and exceed the budget of a scan.
    fn some_messages(&mut self, is_json: bool) -> Vec<Value> {
        let count = if is_json { self.pick(&[1, 1, 2, 5]) } else { 1 };
        let message = |_| {
            self.count += 1;
            let word = self.pick(&["Timeout", "timeout", "Zürich", "fine", "fine"]);
            let padding = ".".repeat(self.pick(&[0, 0, 40, 300, 3000]));
            let text = format!("{} {word} {padding}", self.count);
            let ms = self.pick(&[1, 500, 501, 30_000]);
            match self.pick(&["token", "token", "token", "token", "tool", "tool", "failure"]) {
                _ if !is_json => text.into(),
                "failure" => json!({"kind": "failure", "error": null, "text": text}),
                "token" => {
                    let delta =
                        if self.random.random_ratio(1, 6) { "" } else { ["RÉF", "und"][self.count as usize % 2] };
                    json!({"kind": "token", "ms": ms, "text": text, "delta": delta})
                }
                kind => {
                    let calls = [(); 2].map(|()| json!({"name": self.pick(&["search", "read", "write"])}));
                    let output = self.pick(&[r#"{"city":"K\u00f6ln"}"#, r#"{"city":"Oslo"}"#]);
                    json!({"kind": kind, "ms": ms, "text": text, "calls": calls, "output": output})
                }
            }
        };
        (0..count).map(message).collect()
    }
}

fn content_type(run: &Run) -> &'static str {
    if run.is_json { "application/json" } else { "text/plain" }
}

/// JSON has an escape where the filters have a letter.
fn body(messages: &[Value]) -> String {
    match messages {
        [] => String::new(),
        [Value::String(text)] => text.clone(),
        messages => Value::from(messages).to_string().replace('ü', "\\u00fc"),
    }
}
