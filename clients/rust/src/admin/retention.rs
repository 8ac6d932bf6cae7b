//! Gives existing streams another lifetime or retention, or tells what that would remove.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::stream::{StreamExt, try_unfold};
use http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::transport::request::{Repeat, Request, encoded};
use crate::{Client, Error, Found};

/// Some streams, and their new limits. Those that are not named stay as they are, and `None` removes one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct RetentionChange(BTreeMap<&'static str, String>);

impl RetentionChange {
    /// Of one stream.
    pub fn stream(name: &str) -> RetentionChange {
        RetentionChange(BTreeMap::new()).with("stream", name)
    }

    /// Of the streams whose names begin with this text. It must end with `/`, except with [`RetentionChange::open_ended`].
    pub fn prefix(prefix: &str) -> RetentionChange {
        RetentionChange(BTreeMap::new()).with("prefix", prefix)
    }

    /// Of all streams of the bucket.
    pub fn all() -> RetentionChange {
        RetentionChange(BTreeMap::new()).with("all", true)
    }

    /// Permits a prefix that does not end with `/`: `user/1` then also changes `user/10` and `user/11`.
    pub fn open_ended(self, is_open_ended: bool) -> RetentionChange {
        self.with("open-ended", is_open_ended)
    }

    /// The time without use after which a stream expires, in whole seconds. The first one of a stream counts from now,
    /// and one that replaces another from the last use.
    pub fn ttl(self, time: impl Into<Option<Duration>>) -> RetentionChange {
        self.limit("ttl", time.into().map(|time| time.as_secs()))
    }

    /// The time at which a stream expires, as in RFC 3339.
    pub fn expires_at(self, time: &str) -> RetentionChange {
        self.with("expires-at", time)
    }

    /// The age at which records are trimmed, in whole seconds.
    pub fn max_age(self, age: impl Into<Option<Duration>>) -> RetentionChange {
        self.limit("max-age", age.into().map(|age| age.as_secs()))
    }

    /// The size beyond which the oldest records are trimmed.
    pub fn max_bytes(self, bytes: impl Into<Option<u64>>) -> RetentionChange {
        self.limit("max-bytes", bytes.into())
    }

    /// Permits limits that are stricter than those of a stream, and so can remove data at once.
    pub fn confirm(self, is_confirmed: bool) -> RetentionChange {
        self.with("confirm", is_confirmed)
    }

    /// Whether to go on if the state of a stream's fold cannot be saved, and so becomes incomplete.
    pub fn lose_state(self, loses_state: bool) -> RetentionChange {
        self.with("lose-state", loses_state)
    }

    fn limit(self, name: &'static str, limit: Option<u64>) -> RetentionChange {
        self.with(name, limit.map_or_else(|| "none".to_owned(), |limit| limit.to_string()))
    }

    fn with(mut self, name: &'static str, value: impl ToString) -> RetentionChange {
        self.0.insert(name, value.to_string());
        self
    }
}

/// A stream that a change would alter.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct ChangedStream {
    /// Its name.
    pub name: String,
    /// Whether anything of it can go sooner than before, so that the change needs [`RetentionChange::confirm`].
    pub stricter: bool,
    /// Whether it would expire within a minute.
    pub expires: bool,
    /// The bytes that readers would lose, by that or by a trim.
    pub removed_bytes: u64,
}

#[derive(Deserialize)]
struct Page<T> {
    streams: T,
    next: Option<String>,
}

impl Client {
    /// Changes existing streams, and returns their number. Many streams take several requests. If the call fails or is
    /// dropped, a repeated call changes the rest.
    ///
    /// # Errors
    /// A stricter change is not confirmed (`confirmation_required`), the state of a fold cannot be saved
    /// (`state_not_saved`), the change is invalid, or the token lacks the permission `delete`.
    pub async fn change_retention(&self, change: &RetentionChange) -> Result<u64, Error> {
        let mut changed = 0;
        let mut after = Some(String::new());

        while let Some(name) = after {
            let page = self.retention_page::<u64>(Method::POST, Repeat::Idempotent, change, &name).await;
            let page = page.map_err(|error| error.uncertain_if(changed > 0))?;
            changed += page.streams;
            after = page.next;
        }
        Ok(changed)
    }

    /// The streams that [`Client::change_retention`] would alter now. Changes nothing, but needs the same permission.
    pub fn preview_retention(&self, change: &RetentionChange) -> Found<ChangedStream> {
        let next = async |(client, change, after): (Client, RetentionChange, Option<String>)| {
            let Some(after) = after else { return Ok(None) };
            let page: Page<Vec<_>> = client.retention_page(Method::GET, Repeat::Read, &change, &after).await?;
            Ok(Some((page.streams, (client, change, page.next))))
        };
        Found::new(try_unfold((self.clone(), change.clone(), Some(String::new())), next).boxed())
    }

    async fn retention_page<T: DeserializeOwned>(
        &self,
        method: Method,
        repeat: Repeat,
        change: &RetentionChange,
        after: &str,
    ) -> Result<Page<T>, Error> {
        let query: String = change.0.iter().map(|(name, value)| format!("{name}={}&", encoded(value))).collect();
        let path = format!("{}/__ds/retention?{query}after={}", self.bucket_path().await?, encoded(after));
        let response = self.send(&Request::new(method, path, repeat)).await?;

        let page = serde_json::from_slice::<Page<T>>(&response.body).ok();
        let advancing = page.filter(|page| page.next.as_deref().is_none_or(|next| next > after));
        advancing.ok_or_else(|| Error::malformed("the server did not return the next changed streams: check the URL"))
    }
}
