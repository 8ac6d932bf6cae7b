//! What the address of a client means. Its path can be a bucket or the prefix of a proxy, and only the server can tell which.

use std::sync::Arc;

use http::StatusCode;

use crate::transport::error::code;
use crate::transport::request::{MOUNT, Response};
use crate::{Error, ErrorKind};

/// An address as the caller gave it.
#[derive(Debug)]
pub(crate) struct Address {
    /// Without a slash at the end.
    pub(crate) url: String,
    /// The bucket that the caller named beside it.
    pub(crate) bucket: Option<Arc<str>>,
}

/// Where the server is.
#[derive(Debug)]
pub(crate) struct Root {
    pub(crate) url: String,
    /// The bucket that the address names.
    pub(crate) bucket: Option<Arc<str>>,
}

impl Address {
    /// Finds the server. `probe` sends a read to a URL.
    pub(crate) async fn resolve<R>(&self, probe: impl Fn(String) -> R) -> Result<Root, Error>
    where
        R: Future<Output = Result<Response, Error>>,
    {
        // Inside a bucket, this is a read of a stream.
        let health = |url: &str| probe(format!("{url}/health?offset=now"));
        let Some((parent, last)) = split(&self.url) else { return Ok(Root::of(&self.url)) };
        if let Some(root) = self.url.strip_suffix(MOUNT).filter(|_| split(parent).is_some()) {
            return Ok(Root::of(root));
        }
        if !is_inside(health(&self.url).await)? {
            return Ok(Root::of(&self.url));
        }
        // A bucket `v1` cannot exist, and its stream `stream/a` would be the stream `a` of the default bucket.
        if last == "v1" || split(parent).is_some() && is_inside(health(parent).await)? {
            return Err(self.invalid("is neither a server nor a bucket: leave out the name of the stream"));
        }
        match &self.bucket {
            Some(bucket) if **bucket != *last => {
                Err(self.invalid(&format!("names the bucket {last}, but the client was given the bucket {bucket}")))
            }
            _ => Ok(Root { url: parent.to_owned(), bucket: Some(last.into()) }),
        }
    }

    fn invalid(&self, why: &str) -> Error {
        Error::invalid(format!("the address {} {why}", self.url)).with_code(code::INVALID_ADDRESS)
    }
}

impl Root {
    fn of(url: &str) -> Root {
        Root { url: url.to_owned(), bucket: None }
    }

    /// The URL of a path at the server. `/v1/stream/` stands for the bucket of the address.
    pub(crate) fn url_of(&self, path: &str) -> String {
        let in_bucket = path.strip_prefix(MOUNT).filter(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
        match (&self.bucket, in_bucket) {
            (Some(bucket), Some(rest)) => format!("{}/{bucket}{rest}", self.url),
            _ => format!("{}{path}", self.url),
        }
    }
}

/// A URL without its last segment, and this segment; `None` if it has no path.
fn split(url: &str) -> Option<(&str, &str)> {
    url.rsplit_once('/').filter(|(parent, _)| parent.contains("://"))
}

/// Whether a probe was answered as a read of a stream. An error that decides nothing is returned.
fn is_inside(probed: Result<Response, Error>) -> Result<bool, Error> {
    match probed {
        Ok(response) => Ok(response.next_offset().is_ok()),
        Err(error) => match (error.kind(), error.status()) {
            (ErrorKind::Refused, _) if !error.is_temporary() => Ok(true),
            // A proxy may forward only the requests for streams, and have a page of its own for all others.
            (ErrorKind::Foreign, Some(status)) if status == StatusCode::NOT_FOUND || status.is_success() => Ok(false),
            _ => Err(error),
        },
    }
}

#[cfg(test)]
mod tests;
