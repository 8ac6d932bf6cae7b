//! Keeps a restore from bringing back an erased stream, which the object store has until its erasure is done. An erasure stores no
//! names, so any stream that the cluster has lost counts as erased while one is pending.

use ursula_cli::failure::Failure;
use ursula_cli::time_flag::date_of;
use ursula_client::{Client, Error};
use ursula_common::{ClusterId, Millis};

/// Later than the number of any erasure.
const NUMBERS_END: u64 = 1 << 44;

/// A stream of the object store.
pub(super) struct Candidate<'a> {
    pub(super) name: &'a str,
    pub(super) created: Millis,
}

/// Refuses streams of a bucket that an erasure of their cluster may cover.
pub(super) async fn check(
    client: &Client,
    cluster: ClusterId,
    bucket: &str,
    streams: &[Candidate<'_>],
) -> Result<(), Failure> {
    let since = streams.iter().map(|stream| stream.created.0).min().unwrap_or_default();
    if !is_pending(client, cluster, since).await? {
        return Ok(());
    }
    for Candidate { name, created } in streams {
        let now = client.bucket(bucket).stream(name).info().await;
        if !now.is_ok_and(|now| now.created_at == Some(date_of(*created).into())) {
            return Err(Failure::refused(format!(
                "an erasure is pending, and {name} may be one of its streams, so nothing was restored: if you know that it is \
                 not, add --not-erased"
            )));
        }
    }
    Ok(())
}

/// Whether an erasure that was requested at this time or later is not done. The id of an erasure is its cluster and its time, and
/// gateways answer for any time: first done, then pending, then unknown. Another cluster knows none of the ids.
async fn is_pending(client: &Client, cluster: ClusterId, since: u64) -> Result<bool, Error> {
    let (mut numbers, mut number) = (since..NUMBERS_END, since);
    while !numbers.is_empty() {
        match client.erasure(&format!("{:08x}-{number}", cluster.0 as u32)).await {
            Ok(erasure) if !erasure.is_done => return Ok(true),
            Ok(_) => numbers.start = number + 1,
            Err(error) if error.status().is_some_and(|status| status == 404) => numbers.end = number,
            // The cluster cannot erase yet.
            Err(error) if error.code() == Some("upgrade_pending") => break,
            Err(error) => return Err(error),
        }
        number = numbers.start.midpoint(numbers.end);
    }
    Ok(false)
}
