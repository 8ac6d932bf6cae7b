//! Erasures: removes streams for good, and asks when no file and no object has them any more.

use std::time::{Duration, SystemTime};

use http::Method;
use serde::{Deserialize, Deserializer};
use tokio::time::sleep;

use crate::request::{Repeat, Request, encoded};
use crate::{Client, Error, time};

/// The first pause between two requests for the status of an erasure, which doubles each time, and the longest one.
const POLL_MIN: Duration = Duration::from_millis(100);
const POLL_MAX: Duration = Duration::from_secs(5);

/// The streams to erase.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Erase {
    names: Names,
    forks: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Names {
    Stream(String),
    Prefix(String),
    All,
}

impl Erase {
    /// The streams that have or had this name.
    pub fn stream(name: &str) -> Erase {
        Erase { names: Names::Stream(name.to_owned()), forks: false }
    }

    /// The streams whose names begin with this text, which must not be empty.
    pub fn prefix(prefix: &str) -> Erase {
        Erase { names: Names::Prefix(prefix.to_owned()), forks: false }
    }

    /// All streams of the bucket.
    pub fn all() -> Erase {
        Erase { names: Names::All, forks: false }
    }

    /// Whether their forks are erased, too, in any bucket. Otherwise a fork prevents the erasure.
    pub fn forks(self, forks: bool) -> Erase {
        Erase { forks, ..self }
    }

    fn query(&self) -> Result<String, Error> {
        let names = match &self.names {
            Names::Stream(text) | Names::Prefix(text) if text.is_empty() => {
                return Err(Error::invalid("the name or prefix is empty: Erase::all() erases a whole bucket"));
            }
            Names::Stream(name) => format!("stream={}", encoded(name)),
            Names::Prefix(prefix) => format!("prefix={}", encoded(prefix)),
            Names::All => "all=true".to_owned(),
        };
        Ok(format!("{names}&forks={}", self.forks))
    }
}

/// An erasure, whose streams are gone for all clients.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Erasure {
    /// Names it in later requests.
    pub id: String,
    /// Whether no file of a node and no object has the data any more.
    #[serde(rename = "status", deserialize_with = "is_done")]
    pub is_done: bool,
    /// When it was requested.
    #[serde(deserialize_with = "time::deserialize")]
    pub requested_at: SystemTime,
    /// When it should be done.
    #[serde(deserialize_with = "time::deserialize")]
    pub deadline: SystemTime,
    /// Only from [`Client::erase`]: how many streams its last attempt has removed.
    pub streams: Option<u64>,
}

fn is_done<'de, D: Deserializer<'de>>(status: D) -> Result<bool, D::Error> {
    Ok(String::deserialize(status)? == "done")
}

impl Client {
    /// Removes streams for good, with the deleted streams of the same names. Returns when they are gone for all clients.
    ///
    /// # Errors
    /// The name or prefix is empty, the streams have forks ([`Error::forks`]), or the token lacks the permission `erase`.
    pub async fn erase(&self, streams: &Erase) -> Result<Erasure, Error> {
        self.ask_erasures(Method::POST, &format!("?{}", streams.query()?), Repeat::Idempotent).await
    }

    /// The erasure with this id.
    ///
    /// # Errors
    /// The cluster does not know the id, or the token does not permit it.
    pub async fn erasure(&self, id: &str) -> Result<Erasure, Error> {
        self.ask_erasures(Method::GET, &format!("/{}", encoded(id)), Repeat::Read).await
    }

    /// Waits until an erasure is done, which can take hours. The erasure continues if the future is dropped, as by
    /// `tokio::time::timeout`.
    ///
    /// # Errors
    /// Those of [`Client::erasure`].
    pub async fn wait_for_erasure(&self, id: &str) -> Result<Erasure, Error> {
        let mut pause = POLL_MIN;
        loop {
            let erasure = self.erasure(id).await?;
            if erasure.is_done {
                return Ok(erasure);
            }
            sleep(pause).await;
            pause = POLL_MAX.min(pause * 2);
        }
    }

    async fn ask_erasures(&self, method: Method, rest: &str, repeat: Repeat) -> Result<Erasure, Error> {
        let path = format!("{}/__ds/erasures{rest}", self.bucket_path().await?);
        serde_json::from_slice(&self.send(&Request::new(method, path, repeat)).await?.body)
            .map_err(|error| Error::malformed(format!("the server did not return an erasure: {error}; check the URL")))
    }
}
