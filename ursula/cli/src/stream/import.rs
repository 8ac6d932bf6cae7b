//! `ursula stream import`: creates the streams of an export. It checks the whole input, and then compares it with the
//! server. Only then does it store what the server lacks, the least recent stream first. So an import can be repeated,
//! and never replaces content.

mod parse;
mod pass;
mod present;
mod source;
mod target;

use std::cell::RefCell;
use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use ursula_client::Client;

use self::parse::{Item, Parser};
use self::pass::{Entry, Run, description};
use self::source::Source;
use self::target::Pass;
use super::archive::Totals;
use super::copy::{check_feature_level, timers_not_set};
use super::http::ServerFlags;
use super::terminal::{Meter, counted, printable};
use crate::failure::{End, Failure};

/// After this many records, Ctrl-C gets a chance.
const YIELD_RECORDS: u64 = 1024;

/// Flags of `ursula stream import`.
#[derive(Debug, Args)]
pub(super) struct ImportFlags {
    /// File with the export, which may be compressed with gzip. The default, and `-`, is standard input.
    file: Option<PathBuf>,
    /// Replace the prefix of the export by this one in all names.
    #[arg(long = "as", value_name = "PREFIX")]
    new_prefix: Option<String>,
    /// Create the streams without the lifetime, the retention and the fold that they had.
    #[arg(long)]
    no_settings: bool,
}

/// What an export contains.
#[derive(Default)]
struct Contents {
    streams: Vec<Entry>,
    total: Totals,
    trimmed: u64,
    timers: u64,
}

/// Imports an export. Returns the result as text and as JSON.
pub(super) async fn import(
    client: &Client,
    server: &ServerFlags,
    flags: &ImportFlags,
) -> Result<(String, Value), Failure> {
    // The comparison with existing copies is no use of them.
    let client = &client.without_renewal();
    let meter = &RefCell::new(Meter::new(true));
    let unchanged = |failure| ending(failure, "nothing was imported");
    let incomplete = |failure| ending(failure, "the import is incomplete: run it again to continue");

    let source = Source::open(flags.file.as_deref()).await.map_err(unchanged)?;
    let parser = &mut Parser::new(source, flags.new_prefix.clone(), !flags.no_settings);
    let Contents { mut streams, total: read, trimmed, timers } = contents(parser, meter).await.map_err(unchanged)?;

    Run::new(client, meter, Pass::Check, read).all(parser, &mut streams).await.map_err(unchanged)?;
    if let Some(stream) = streams.iter().find(|stream| stream.is_trimmed && !stream.may_exist) {
        let name = description(parser, stream).await.map_err(unchanged)?.name;
        check_feature_level(server, &name).await.map_err(unchanged)?;
    }

    if trimmed > 0 && !parser.has_snapshots() {
        meter.borrow_mut().say(&format!(
            "an export of version 1 has no snapshots, so the documents and states of {} lack their beginning: \
             export again if you need them",
            counted(trimmed, "trimmed stream")
        ));
    }

    streams.sort_unstable_by_key(|stream| (stream.activity, stream.place));
    let new = Run::new(client, meter, Pass::Store, read).all(parser, &mut streams).await.map_err(incomplete)?;

    let mut text = format!("imported {}", read.text());
    let (streams, records) = (read.streams - new.streams, read.records - new.records);
    if (streams, records) != (0, 0) {
        text +=
            &format!(", of which {} and {} existed already", counted(streams, "stream"), counted(records, "record"));
    }
    let mut value = json!({
        "streams": read.streams, "records": read.records, "new_streams": new.streams, "new_records": new.records,
    });
    if read.gaps > 0 {
        value["gaps"] = read.gaps.into();
    }
    if timers > 0 {
        meter.borrow_mut().say(&timers_not_set("the export", timers, server));
        value["timers_not_set"] = timers.into();
    }
    Ok((text, value))
}

/// Reads and checks the whole input.
async fn contents(parser: &mut Parser, meter: &RefCell<Meter>) -> Result<Contents, Failure> {
    let mut found = Contents::default();

    while let Some(item) = parser.next().await? {
        let bytes = match item {
            Item::Stream(wanted) => {
                found.streams.push(Entry::of(&wanted, parser.place()));
                found.total.streams += 1;
                found.trimmed += u64::from(wanted.positions.start > 0);
                found.timers += wanted.timers;
                continue;
            }
            Item::Record(stored) => {
                found.total.records += 1;
                stored.bytes.len()
            }
            Item::Snapshot(snapshot) => {
                found.total.snapshots += 1;
                snapshot.data.len()
            }
        };
        found.streams.last_mut().expect("the parser returns a stream before its content").add(bytes);

        if found.total.records.is_multiple_of(YIELD_RECORDS) {
            tokio::task::yield_now().await;
        }
        meter.borrow_mut().show(|| format!("checking: {}", counted(found.total.records, "record")));
    }

    found.total.gaps = parser.gaps();
    Ok(found)
}

/// Adds the state of the import to a failure. A repetition resolves a request with an unknown outcome.
fn ending(failure: Failure, state: &str) -> Failure {
    let end = if failure.end == End::Unknown { End::Late } else { failure.end };
    Failure { text: printable(&format!("{}; {state}", failure.text)), end, ..failure }
}
