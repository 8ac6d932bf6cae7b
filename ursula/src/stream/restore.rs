//! `ursula stream restore`: copies streams from an object store into a running cluster, through its HTTP API. Changes no
//! stream that exists.

mod erasures;
mod target;

use bytes::Bytes;
use clap::Args;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use ursula_cli::failure::Failure;
use ursula_cli::output::Output;
use ursula_cli::stream::copy::{check_feature_level, concurrently, next_millisecond, store_in_order};
use ursula_cli::stream::spool::Spool;
use ursula_cli::stream::{ServerFlags, until_stopped};
use ursula_client::{Client, Settings};
use ursula_common::{BucketName, StreamKey, StreamName};
use ursula_restore::{ExtractError, Extraction, Source};

use self::erasures::Candidate;
use self::target::Target;
use crate::backup::{PATIENCE, SourceFlags, damages_text};

/// The records in memory, which are stored together.
const WAVE_BYTES: usize = 4 << 20;
/// The streams whose last records are stored together.
const WAVE_STREAMS: usize = 100;
/// The memory of a record beside its bytes.
const RECORD_BYTES: usize = 64;

/// Flags of `ursula stream restore`.
#[derive(Debug, Args)]
pub(super) struct RestoreFlags {
    /// Name of the stream in the object store.
    name: String,
    /// Name of the copy, which must not exist.
    new_name: String,
    /// Restore all streams whose names begin with NAME, and replace that part by NEW_NAME.
    #[arg(long)]
    prefix: bool,
    /// Bucket of the stream in the object store. The default is --bucket, or else that of /v1/stream/.
    #[arg(long, value_name = "BUCKET")]
    from_bucket: Option<String>,
    /// Restore deleted streams although an erasure is pending, because you know that it is for other streams.
    #[arg(long)]
    not_erased: bool,
    #[command(flatten)]
    from: SourceFlags,
}

/// Restores the streams. Returns the result as text and as JSON.
pub(super) async fn restore(
    client: &Client,
    server: &ServerFlags,
    flags: &RestoreFlags,
    output: &Output,
) -> Result<(String, Value), Failure> {
    let found = flags.from.read_one_history(output, PATIENCE).await?;
    if !found.backup.damages.is_empty() {
        let what = damages_text(&found.backup.damages, &[]);
        return Err(Failure::refused(format!(
            "the object store is damaged, and nothing was restored: {}",
            what.trim_end()
        )));
    }
    let default = BucketName::default_bucket();
    let bucket = flags.from_bucket.as_deref().or(server.bucket()).unwrap_or(default.as_str());
    let is_wanted = |key: &StreamKey| {
        let rest = key.name.as_str().strip_prefix(&flags.name);
        key.bucket.as_str() == bucket && rest.is_some_and(|rest| flags.prefix || rest.is_empty())
    };
    let extraction = Extraction::new(&found.backup, is_wanted).map_err(unreadable)?;
    let names = extraction.streams().iter().map(|it| it.key().name.as_str().replacen(&flags.name, &flags.new_name, 1));
    let mut targets: Vec<_> =
        names.enumerate().map(|(index, name)| Target::new(client, server, &extraction, index, &name)).collect();
    if targets.is_empty() {
        let (what, name) = (if flags.prefix { "with the prefix" } else { "named" }, &flags.name);
        return Err(Failure::refused(format!(
            "the object store has no stream {what} {name} in the bucket {bucket}: check --bucket, and for a deleted stream give a \
             time before the deletion with --at; an erased one cannot be restored"
        )));
    }
    concurrently(targets.iter().map(|target| check_free(client, target.name()))).await?;
    if let Some(trimmed) = targets.iter().find(|target| target.copier.start() > 0) {
        check_feature_level(server, trimmed.name()).await?;
    }
    if !flags.not_erased {
        let streams = extraction.streams().iter();
        let streams = streams.map(|it| Candidate { name: it.key().name.as_str(), created: it.created().time() });
        erasures::check(client, found.backup.cluster, bucket, &streams.collect::<Vec<_>>()).await?;
    }
    for target in &mut targets {
        target.settings.ttl = Some(Settings::NO_TTL);
    }

    let copied = Box::pin(copy(&found, extraction, &mut targets));
    if let Err(mut failure) = until_stopped(copied, async || "interrupted".to_owned()).await {
        let created: Vec<&str> = targets.iter().filter(|target| target.is_created).map(Target::name).collect();
        if let (Some(first), Some(last)) = (created.first(), created.last()) {
            let count = created.len();
            failure.text += &format!("; {count} copies may be incomplete, from {first} to {last}: delete them");
        }
        return Err(failure);
    }
    let lines: Vec<String> = targets.iter().map(Target::text).collect();
    Ok((lines.join("\n"), json!({ "streams": targets.iter().map(Target::value).collect::<Vec<_>>() })))
}

async fn check_free(client: &Client, name: &str) -> Result<(), Failure> {
    StreamName::parse(name).map_err(|error| Failure::refused(format!("{name}: {error}")))?;
    match client.stream(name).properties().await {
        Ok(_) => Err(taken(name)),
        Err(error) if error.status().is_some_and(|status| status == 404) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn taken(name: &str) -> Failure {
    Failure::refused(format!(
        "the stream {name} exists: choose another name, or delete it if a restore has left it incomplete"
    ))
}

/// Creates, fills and closes the copies. They get the order by activity that their sources had.
async fn copy(found: &Source, extraction: Extraction<'_>, targets: &mut [Target<'_>]) -> Result<(), Failure> {
    // A snapshot is published as soon as the records reach it, before a fold can publish a later one.
    let (snapshots, uploads) = extraction.snapshots().map_err(unreadable)?;
    let mut spool = Spool::default();
    let mut places = vec![Vec::new(); snapshots.len()];
    let keep = async |index: usize, bytes: Bytes| {
        places[index].push(spool.put(&bytes).map_err(Stopped)?);
        Ok(())
    };
    uploads.read(&found.store, keep).await.map_err(|Stopped(failure)| failure)?;
    for ((index, info), places) in snapshots.into_iter().zip(places) {
        targets[index].expect_snapshot(info, places);
    }

    let (spool, mut waiting_bytes) = (&Mutex::new(spool), 0);
    let add = async |index: usize, record: Bytes| {
        targets[index].add(&record, spool).await.map_err(Stopped)?;

        waiting_bytes += RECORD_BYTES + record.len();
        if waiting_bytes >= WAVE_BYTES {
            waiting_bytes = 0;
            store_waiting(targets, spool).await.map_err(Stopped)?;
        }
        Ok(())
    };
    extraction.read(&found.store, add).await.map_err(|Stopped(failure)| failure)?;
    store_waiting(targets, spool).await?;

    let mut targets: Vec<_> = targets.iter_mut().collect();
    targets.sort_by_key(|target| target.appended);
    let mut rest = &mut targets[..];
    while let Some(wave) = rest.split_off_mut(..wave_length(rest)) {
        finish(wave, spool).await?;
    }
    Ok(())
}

async fn store_waiting(targets: &mut [Target<'_>], spool: &Mutex<Spool>) -> Result<(), Failure> {
    let waiting = targets.iter_mut().filter(|target| target.has_waiting());

    concurrently(waiting.map(|target| target.store_waiting(spool))).await.map(drop)
}

/// How many of the first streams are completed together. An empty one is alone: its creation is its last activity.
fn wave_length(targets: &[&mut Target<'_>]) -> usize {
    let mut bytes = 0;
    let fits = |length: &usize| {
        bytes += length;
        bytes <= WAVE_BYTES
    };

    targets.iter().take(WAVE_STREAMS).map_while(|target| target.last_length()).take_while(fits).count().max(1)
}

/// Stores the last records in the order of the streams, and completes those.
async fn finish(wave: &mut [&mut Target<'_>], spool: &Mutex<Spool>) -> Result<(), Failure> {
    concurrently(wave.iter_mut().map(|target| target.push_last(spool))).await?;

    let mut copiers: Vec<_> = wave.iter_mut().map(|target| &mut target.copier).collect();
    store_in_order(&mut copiers).await?;

    concurrently(wave.iter_mut().map(|target| target.finish(spool))).await?;
    wave.iter().for_each(|target| target.warn());
    next_millisecond().await;
    Ok(())
}

fn unreadable(error: ExtractError) -> Failure {
    Failure::refused(error.to_string())
}

/// Why a read of the store has stopped: because of the store, or of the copy.
struct Stopped(Failure);

impl From<ExtractError> for Stopped {
    fn from(error: ExtractError) -> Stopped {
        Stopped(unreadable(error))
    }
}
