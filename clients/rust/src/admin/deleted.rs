//! The deleted streams that a bucket keeps: lists them, and brings them back.

use std::time::SystemTime;

use http::{Method, StatusCode};
use serde::Deserialize;

use crate::transport::request::{Repeat, Request, encoded};
use crate::transport::time;
use crate::{Client, Created, Error};

/// A deleted stream that its bucket keeps.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct DeletedStream {
    /// The name that it had.
    pub name: String,
    /// Tells apart the deleted streams of one name.
    pub id: String,
    /// Media type.
    pub content_type: String,
    /// The size of its records.
    pub bytes: u64,
    /// When it was deleted.
    #[serde(deserialize_with = "time::deserialize")]
    pub deleted_at: SystemTime,
    /// Until when it can be undeleted.
    #[serde(deserialize_with = "time::deserialize")]
    pub kept_until: SystemTime,
}

/// One page of a list of deleted streams.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct DeletedPage {
    /// The streams, in the order of their names.
    pub streams: Vec<DeletedStream>,
    /// Where the list continues.
    pub next: Option<String>,
}

/// Which deleted stream comes back, and under which name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct UndeleteOptions {
    id: Option<String>,
    as_name: Option<String>,
}

impl UndeleteOptions {
    /// The stream with this [`DeletedStream::id`], instead of the one that was deleted last. Makes retries safe.
    pub fn id(self, id: &str) -> UndeleteOptions {
        UndeleteOptions { id: Some(id.to_owned()), ..self }
    }

    /// Another name for the stream, in the same bucket.
    pub fn as_name(self, name: &str) -> UndeleteOptions {
        UndeleteOptions { as_name: Some(name.to_owned()), ..self }
    }
}

impl Client {
    /// All deleted streams that the bucket keeps and whose names begin with `prefix`. [`Client::deleted_page`] returns them in pages.
    ///
    /// # Errors
    /// Those of [`Client::deleted_page`].
    pub async fn list_deleted(&self, prefix: &str) -> Result<Vec<DeletedStream>, Error> {
        let DeletedPage { mut streams, mut next } = self.deleted_page(prefix, None).await?;
        while let Some(after) = next {
            let page = self.deleted_page(prefix, Some(&after)).await?;
            streams.extend(page.streams);
            next = page.next;
        }
        Ok(streams)
    }

    /// A page of the deleted streams whose names begin with `prefix`. `after` is the `next` of the page before.
    ///
    /// # Errors
    /// The bucket does not exist, the token does not permit it, or the server was away for too long.
    pub async fn deleted_page(&self, prefix: &str, after: Option<&str>) -> Result<DeletedPage, Error> {
        let rest = after.map(|after| format!("&after={}", encoded(after))).unwrap_or_default();
        let path = format!("{}/__ds/deleted?prefix={}{rest}", self.bucket_path().await?, encoded(prefix));
        let response = self.send(&Request::new(Method::GET, path, Repeat::Read)).await?;
        let page: DeletedPage = serde_json::from_slice(&response.body).map_err(|error| {
            Error::malformed(format!("the server did not return a list of deleted streams: {error}; check the URL"))
        })?;
        if after.is_some() && page.next.as_deref() == after {
            return Err(Error::malformed("the list of deleted streams does not advance: check the URL"));
        }
        Ok(page)
    }

    /// Brings back the stream of this name that was deleted last.
    ///
    /// # Errors
    /// Those of [`Client::undelete_with`].
    pub async fn undelete(&self, name: &str) -> Result<Created, Error> {
        self.undelete_with(name, &UndeleteOptions::default()).await
    }

    /// Brings back a deleted stream. The result is not new if an earlier request has done that.
    ///
    /// # Errors
    /// The bucket keeps no such stream, the name is in use, or the token does not permit it. Without an id, a lost response is an
    /// error, too: a retry could bring back another stream of this name.
    pub async fn undelete_with(&self, name: &str, options: &UndeleteOptions) -> Result<Created, Error> {
        // A proxy may resolve `..`, and so change the name.
        self.stream(name).own_path()?;
        let given = [("id", &options.id), ("as", &options.as_name)];
        let query: Vec<String> =
            given.iter().filter_map(|(key, value)| Some(format!("{key}={}", encoded(value.as_ref()?)))).collect();
        let segments: Vec<String> = name.split('/').map(encoded).collect();
        let path = format!("{}/__ds/undelete/{}?{}", self.bucket_path().await?, segments.join("/"), query.join("&"));
        let repeat = if options.id.is_some() { Repeat::Idempotent } else { Repeat::Never };
        let response = self.send(&Request::new(Method::POST, path, repeat)).await?;
        Ok(Created { is_new: response.status == StatusCode::CREATED, next: response.next_offset()? })
    }
}
