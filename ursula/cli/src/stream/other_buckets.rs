//! Looks in other buckets for streams that a command has not found. After `PUT /demo/hello`, users ask for the stream
//! `demo/hello`, but that request has created `hello` in the bucket `demo`.
//!
//! This only finds advice: it never changes what a name means, and a request that fails finds nothing.

use std::time::Duration;

use http::Method;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;
use ursula_client::Client;
use ursula_client::request::{Repeat, Request, encoded};
use ursula_common::BucketName;
use ursula_common::name::DEFAULT_BUCKET;

use super::http::ServerFlags;
use super::say;
use crate::advice::{Advice, shell_word};
use crate::failure::Failure;

/// How long a search may delay the end of a command.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
/// How many buckets are searched beside the one that a name begins with.
const SEARCHED_BUCKETS_MAX: usize = 8;

/// A page of the list of buckets.
#[derive(Deserialize)]
pub(crate) struct BucketPage {
    pub(crate) buckets: Vec<Value>,
    pub(crate) next: Option<String>,
}

/// The buckets with a prefix whose names come after `after`.
pub(crate) async fn bucket_page(
    client: &Client,
    prefix: &str,
    after: &str,
    with_usage: bool,
) -> Result<BucketPage, Failure> {
    let path = format!("/v1/buckets?prefix={}&after={}&usage={with_usage}", encoded(prefix), encoded(after));
    let response = client.send(&Request::new(Method::GET, path, Repeat::Read)).await?;

    let unexpected = || Failure::refused("the server did not return a list of buckets: check --url");
    let page: BucketPage = serde_json::from_slice(&response.body).map_err(|_| unexpected())?;
    if let Some(next) = &page.next
        && next.as_str() <= after
    {
        return Err(unexpected());
    }

    Ok(page)
}

/// A sentence that leads to the stream that the user may have meant by `name`.
pub(super) async fn find_stream(server: &ServerFlags, name: &str) -> Option<String> {
    let search = async {
        let search = Search::begin(server).await?;
        for (bucket, name) in search.candidates(name).await {
            if name.is_empty() || search.client.bucket(&bucket).stream(name).properties().await.is_err() {
                continue;
            }

            let read = search.in_bucket(Advice::new("stream read").operand(name), &bucket);
            return Some(format!("the bucket {bucket} has a stream {}: name it as in `{read}`", shell_word(name)));
        }
        None
    };

    timeout(SEARCH_TIMEOUT, search).await.ok()?
}

/// If the bucket has no stream with this prefix, says where there are some.
pub(super) async fn note_prefix(server: &ServerFlags, prefix: &str) {
    if let Ok(Some(note)) = timeout(SEARCH_TIMEOUT, find_prefix(server, prefix)).await {
        say(&note);
    }
}

async fn find_prefix(server: &ServerFlags, prefix: &str) -> Option<String> {
    let search = Search::begin(server).await?;
    if !search.client.names(prefix, "").await.ok()?.names.is_empty() {
        return None;
    }

    for (bucket, prefix) in search.candidates(prefix).await {
        let Ok(page) = search.client.bucket(&bucket).names(prefix, "").await else { continue };
        if page.names.is_empty() {
            continue;
        }

        let mut list = Advice::new("stream ls");
        if !prefix.is_empty() {
            list = list.operand(prefix);
        }
        let list = search.in_bucket(list, &bucket);
        return Some(format!("no streams were found in the bucket {}, but {bucket} has some: `{list}`", search.bucket));
    }
    None
}

/// Where a search begins.
struct Search<'a> {
    server: &'a ServerFlags,
    client: Client,
    /// The URL of the server, without a bucket.
    url: String,
    /// The bucket of the command.
    bucket: String,
}

impl Search<'_> {
    async fn begin(server: &ServerFlags) -> Option<Search<'_>> {
        let client = server.client_without_retries().ok()?;
        let (url, bucket) = client.server_and_bucket().await.ok()?;

        Some(Search { server, client, url, bucket })
    }

    /// What a name or a prefix may mean: buckets, each with the name there. The likeliest comes first.
    async fn candidates<'a>(&self, name: &'a str) -> Vec<(String, &'a str)> {
        let mut candidates = Vec::new();

        let (first_segment, rest) = name.split_once('/').unwrap_or((name, ""));
        if BucketName::parse(first_segment).is_ok() {
            candidates.push((first_segment.to_owned(), rest));
        }

        // A user who has chosen a bucket knows of buckets.
        if self.bucket != DEFAULT_BUCKET {
            return candidates;
        }

        let Ok(page) = bucket_page(&self.client, "", "", false).await else { return candidates };
        let listed = page.buckets.iter().filter_map(|bucket| bucket["bucket"].as_str());
        let others = listed.filter(|bucket| *bucket != DEFAULT_BUCKET && BucketName::parse(bucket).is_ok());
        candidates.extend(others.take(SEARCHED_BUCKETS_MAX).map(|bucket| (bucket.to_owned(), name)));
        candidates
    }

    fn in_bucket(&self, advice: Advice, bucket: &str) -> Advice {
        self.server.at_url(advice.flag("--bucket", bucket), &self.url)
    }
}
