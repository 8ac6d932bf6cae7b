//! Lists the names of streams.

use http::Method;
use serde::Deserialize;

use crate::transport::request::{Repeat, Request, encoded};
use crate::{Client, Error};

/// One page of a list of streams.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Names {
    /// The names, in the order of their bytes.
    pub names: Vec<String>,
    /// Where the list continues.
    pub next: Option<String>,
}

#[derive(Deserialize)]
struct NamesBody {
    streams: Vec<NameBody>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct NameBody {
    name: String,
}

impl Client {
    /// The names of all streams that begin with `prefix`, in the order of their bytes. [`Client::names`] returns them in pages.
    ///
    /// # Errors
    /// Those of [`Client::names`].
    pub async fn list(&self, prefix: &str) -> Result<Vec<String>, Error> {
        let (mut names, mut after) = (Vec::new(), Some(String::new()));
        while let Some(last) = after {
            let page = self.names(prefix, &last).await?;
            names.extend(page.names);
            after = page.next;
        }
        Ok(names)
    }

    /// A page of the names of streams that begin with `prefix`, after the name `after`.
    ///
    /// # Errors
    /// The bucket does not exist, the token does not permit it, or the server was away for too long.
    pub async fn names(&self, prefix: &str, after: &str) -> Result<Names, Error> {
        let path = format!("{}?list&prefix={}&after={}", self.bucket_path().await?, encoded(prefix), encoded(after));
        let response = self.send(&Request::new(Method::GET, path, Repeat::Read)).await?;
        let NamesBody { streams, next } = serde_json::from_slice(&response.body).map_err(|error| {
            Error::malformed(format!("the server did not return a list of streams: {error}; check the URL"))
        })?;
        if next.as_deref().is_some_and(|next| next <= after) {
            return Err(Error::malformed(format!(
                "the list of streams does not advance beyond {after:?}: check the URL"
            )));
        }
        Ok(Names { names: streams.into_iter().map(|stream| stream.name).collect(), next })
    }
}
