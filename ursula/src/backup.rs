//! `ursula backup verify`: reads everything that a cluster has stored in an object store, and reports what can be restored.
//! `ursula restore` begins with the same steps.

mod accept_loss;
mod check_store;
mod histories;
mod source;
pub(crate) mod store;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use time::OffsetDateTime;
use ursula_cli::cluster::paint::size;
use ursula_cli::failure::Failure;
use ursula_cli::format::Format;
use ursula_cli::output::{Output, on_runtime};
use ursula_common::clock::{Clock as _, SystemClock};
use ursula_common::{GroupId, Millis};
use ursula_restore::{Backup, Damage, GroupCut, MissingBytes, Progress, Scan, Source, Tracker, duration_text};

pub(crate) use source::SourceFlags;

/// How long a command waits for a store or a node that fails, unless it has a flag for that.
pub(crate) const PATIENCE: Duration = Duration::from_secs(600);

/// Arguments of `ursula backup`.
#[derive(Debug, Args)]
pub(crate) struct BackupArguments {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Read all objects, and report damaged or missing data and the affected streams.
    Verify {
        #[command(flatten)]
        from: SourceFlags,
        /// Output format. With json, one object on standard output; progress goes to standard error.
        #[arg(long, value_enum, default_value_t = Format::Text)]
        output: Format,
    },
    /// Give up the bytes of damaged objects that cannot be repaired. Readers are told of the gaps, and all other events stay.
    AcceptLoss(accept_loss::AcceptLossFlags),
    /// Tell whether an object store does what Ursula relies on. Stores and deletes a small object.
    CheckStore(check_store::CheckStoreFlags),
}

/// Reads the bytes of streams, too. Returns the damage, and what it has found of each stream.
pub(crate) async fn scan(
    Source { store, backup, .. }: &Source,
    output: &Output,
) -> Result<(Vec<Damage>, Tracker), Failure> {
    let mut objects = Scan::all(store, backup);
    let (mut tracker, mut damages) = (Tracker::default(), backup.damages.clone());
    let mut progress = Progress::new("read", backup.bytes());

    while let Some(scan) = objects.next().await {
        let Scan { group, bytes, pieces, damages: more, .. } = scan.map_err(failed)?;
        for piece in pieces {
            tracker.take(backup, group, piece).map_err(failed)?;
        }
        damages.extend(more.into_iter().filter(|damage| !backup.damages.contains(damage)));
        progress.add(bytes, |line| output.progress(line));
    }
    Ok((damages, tracker))
}

/// Runs a command. The exit code is 0 if nothing is damaged, else 1.
pub(crate) fn run(arguments: &BackupArguments) -> ExitCode {
    match &arguments.command {
        BackupCommand::Verify { from, output } => on_runtime(*output, async |output| verify(from, output).await),
        BackupCommand::CheckStore(flags) => {
            on_runtime(flags.output, async |output| check_store::run(flags, output).await)
        }
        BackupCommand::AcceptLoss(flags) => {
            on_runtime(flags.output, async |output| accept_loss::run(flags, output).await)
        }
    }
}

async fn verify(from: &SourceFlags, output: &Output) -> Result<ExitCode, Failure> {
    let (found, splits) = from.read_histories(output, PATIENCE).await?;
    let (damages, tracker) = scan(&found, output).await?;
    let accepted = tracker.accepted(&found.backup).map_err(failed)?;
    let lost = tracker.finish(&found.backup).map_err(failed)?;

    let mut text = groups_text(&found.backup);
    text.extend(damages_text(&[], &accepted).lines().map(|line| format!("{line}, which was accepted\n")));
    text += &damages_text(&damages, &lost);
    text += &histories::splits_text(&splits);

    let is_intact = damages.is_empty() && lost.is_empty();
    let whole = is_intact && splits.is_empty();
    let value = json!({
        "cluster": found.backup.cluster.to_string(),
        "whole": whole,
        "lost_is_complete": found.backup.damages.is_empty(),
        "groups": groups_json(&found.backup),
        "damages": damages.iter().map(damage_json).collect::<Vec<_>>(),
        "lost": lost.iter().map(lost_json).collect::<Vec<_>>(),
        "accepted_losses": accepted.iter().map(lost_json).collect::<Vec<_>>(),
        "two_histories": splits.iter().map(histories::split_json).collect::<Vec<_>>(),
    });
    text += &match (is_intact, whole) {
        (false, _) => damage_summary(damages.len(), lost.len(), found.backup.damages.is_empty()),
        (true, false) => histories::ADVICE.to_owned(),
        (true, true) if accepted.is_empty() => "no damage".to_owned(),
        (true, true) => format!("no damage, except the accepted losses of {} streams", accepted.len()),
    };
    output.result(&text, &value);
    Ok(if whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The last line about a damaged backup. Without the metadata of an object, not all affected streams are known.
fn damage_summary(ranges: usize, streams: usize, has_all_metadata: bool) -> String {
    let known = match streams {
        0 => String::new(),
        _ => format!("at least {streams} streams have lost data, and "),
    };
    let effect = match has_all_metadata {
        true => format!(", which affects {streams} streams"),
        false => format!(
            ": {known}streams that were created, changed or deleted only in these packs cannot be named; they are missing \
             or in an earlier state"
        ),
    };
    format!("{ranges} ranges are damaged or missing{effect}; `ursula restore --without-damaged` restores the others")
}

pub(crate) fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::refused(error.to_string())
}

/// Describes the data of each group in one line.
pub(crate) fn groups_text(backup: &Backup) -> String {
    let line = |(group, cut): (&GroupId, &GroupCut)| {
        let bytes = cut.history.objects.iter().map(|object| object.bytes).sum();
        let newest = cut.history.objects.last().map_or(0, |object| object.head.id.last);
        let made = cut.history.made().map_or_else(
            || "without a time".to_owned(),
            |made| format!("from {} ({} ago)", text_of(made), duration_text(age_seconds(made))),
        );
        let streams = cut.streams;
        format!("group {group}: packs up to {newest}, {made}; {streams} streams, {}\n", size(bytes))
    };
    backup.groups.iter().map(line).collect()
}

/// Describes the data of each group as JSON.
pub(crate) fn groups_json(backup: &Backup) -> Vec<Value> {
    let group = |(group, cut): (&GroupId, &GroupCut)| {
        json!({
            "group": group.0,
            "made": cut.history.made().map(text_of),
            "made_ms": cut.history.made().map(|made| made.0),
            "age_seconds": cut.history.made().map(age_seconds),
            "newest_pack": cut.history.objects.last().map(|object| object.head.id.last),
            "objects": cut.history.objects.len(),
            "bytes": cut.history.objects.iter().map(|object| object.bytes).sum::<u64>(),
            "streams": cut.streams,
        })
    };
    backup.groups.iter().map(group).collect()
}

/// Describes damage, and what streams lose by it.
pub(crate) fn damages_text(damages: &[Damage], lost: &[MissingBytes]) -> String {
    let damage = |damage: &Damage| {
        let Damage { group, packs: (first, last), what } = damage;
        format!("group {group}, packs {first} to {last}: {what}\n")
    };
    let stream = |lost: &MissingBytes| {
        let ranges: Vec<String> = lost.ranges.iter().map(|range| format!("{} to {}", range.start, range.end)).collect();
        format!("stream {} (group {}) has lost {}\n", lost.key.label(), lost.group, ranges.join(", "))
    };
    damages.iter().map(damage).chain(lost.iter().map(stream)).collect()
}

pub(crate) fn damage_json(damage: &Damage) -> Value {
    let Damage { group, packs: (first, last), what } = damage;
    json!({ "group": group.0, "first_pack": first, "last_pack": last, "what": what })
}

pub(crate) fn lost_json(lost: &MissingBytes) -> Value {
    let range =
        |range: &std::ops::Range<ursula_common::Offset>| json!([range.start.to_string(), range.end.to_string()]);
    let ranges: Vec<Value> = lost.ranges.iter().map(range).collect();
    json!({ "group": lost.group.0, "stream": lost.key.label(), "ranges": ranges })
}

/// The age of a pack.
fn age_seconds(made: Millis) -> u64 {
    SystemClock.now().since(made).as_secs()
}

pub(crate) fn text_of(time: Millis) -> String {
    let Ok(time) = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time.0) * 1_000_000) else {
        return format!("{} ms after 1970", time.0);
    };
    let (date, clock) = (time.date(), time.time());
    format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z",
        date.year(),
        u8::from(date.month()),
        date.day(),
        clock.hour(),
        clock.minute(),
        clock.second(),
        clock.millisecond()
    )
}

#[cfg(test)]
mod tests;
