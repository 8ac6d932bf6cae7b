//! Warns a reader that waits for a stream of the wrong bucket. After `PUT /demo/hello`, programs follow the stream `demo/hello`
//! of the default bucket, but that request has created `hello` in the bucket `demo`. The reader keeps waiting.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use tokio::time::{Instant, sleep_until, timeout};

use super::Plan;
use crate::error::warn;
use crate::request::{MOUNT, Repeat, Request, path_of};
use crate::transport::Transport;

/// How long a reader waits for its stream before the check. Its writer may be about to create it.
const DELAY: Duration = Duration::from_secs(3);
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// The one check of a reader.
pub(super) enum BucketCheck {
    /// The reader has not waited yet.
    Unscheduled,
    DueAt(Instant),
    Started,
}

impl BucketCheck {
    /// Completes `waiting`, and starts the check in the background if that takes too long.
    pub(super) async fn during<T>(
        &mut self,
        waiting: impl Future<Output = T>,
        transport: &Transport,
        plan: &Plan,
    ) -> T {
        let due = match *self {
            BucketCheck::Unscheduled => Instant::now() + DELAY,
            BucketCheck::DueAt(due) => due,
            BucketCheck::Started => return waiting.await,
        };
        *self = BucketCheck::DueAt(due);

        tokio::pin!(waiting);
        tokio::select! {
            biased;
            received = &mut waiting => return received,
            () = sleep_until(due) => {}
        }

        *self = BucketCheck::Started;
        tokio::spawn(check(transport.without_retries(), plan.path.clone(), plan.stream.clone()));
        waiting.await
    }
}

async fn check(transport: Transport, path: String, name: Arc<str>) {
    if let Ok(Some(warning)) = timeout(CHECK_TIMEOUT, warning(&transport, &path, &name)).await {
        warn(&warning);
    }
}

/// The warning, if the stream at `path` is in the default bucket, and its name is that of a stream in another bucket.
pub(super) async fn warning(transport: &Transport, path: &str, name: &str) -> Option<String> {
    let is_in_default_bucket = path.starts_with(&format!("{MOUNT}/")) && transport.bucket().await.ok()?.is_none();
    let (bucket, rest) = name.split_once('/')?;
    // No bucket is called `v1`, and its stream `stream/a` would be the stream `a` of the default bucket.
    let can_be_bucket =
        bucket != "v1" && bucket.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '-' | '_'));
    if !is_in_default_bucket || !can_be_bucket {
        return None;
    }

    let head = Request::new(Method::HEAD, path_of(Some(bucket), rest), Repeat::Read);
    let response = transport.send(&head).await.ok()?;
    response.next_offset().ok()?;

    Some(format!(
        "still waiting for the stream {name:?} of the default bucket, but the bucket {bucket} has a stream {rest:?}: \
         to follow that one, use `client.bucket({bucket:?}).stream({rest:?})`"
    ))
}
