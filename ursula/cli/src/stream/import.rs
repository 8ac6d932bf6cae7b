//! `ursula stream import`: creates the streams of an export. Reads its input twice: the first pass checks everything and changes
//! nothing, the second one stores what the server lacks, the least recent stream first. So an import can be repeated, and never
//! replaces content.

mod parse;
mod present;
mod source;
mod target;

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use ursula_client::Client;

use self::parse::{Activity, Item, Parser};
use self::source::{LinePosition, Source};
use self::target::{Pass, Target};
use super::archive::Totals;
use super::copy::timers_not_set;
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

/// One pass over an export.
struct Run<'a> {
    client: &'a Client,
    parser: &'a mut Parser,
    meter: &'a mut Meter,
    /// What the first pass has found; `None` during that pass.
    total: Option<Totals>,
    counts: Counts,
}

/// The result of a pass.
#[derive(Default)]
struct Counts {
    read: Totals,
    /// Streams and records that the server lacked.
    new: Totals,
    trimmed: u64,
    timers: u64,
    /// The lines of the streams, from the first pass.
    streams: Vec<(Activity, LinePosition)>,
}

/// Imports an export. Returns the result as text and as JSON.
pub(super) async fn import(
    client: &Client,
    server: &ServerFlags,
    flags: &ImportFlags,
) -> Result<(String, Value), Failure> {
    // The comparison with existing copies is no use of them.
    let client = &client.without_renewal();
    let meter = &mut Meter::new(true);
    let unchanged = |failure| ending(failure, "nothing was imported");
    let source = Source::open(flags.file.as_deref()).await.map_err(unchanged)?;
    let parser = &mut Parser::new(source, flags.new_prefix.clone(), !flags.no_settings);
    let mut run = Run { client, parser, meter, total: None, counts: Counts::default() };
    run.items(Pass::Check).await.map_err(unchanged)?;
    let Counts { read: total, trimmed, timers, mut streams, .. } = std::mem::take(&mut run.counts);
    if trimmed > 0 && !run.parser.has_snapshots() {
        run.meter.say(&format!(
            "an export of version 1 has no snapshots, so the documents and states of {} lack their beginning: export again if \
             you need them",
            counted(trimmed, "trimmed stream")
        ));
    }
    run.total = Some(total);
    streams.sort_unstable();
    for (_, place) in streams {
        let stored = async {
            run.parser.repeat(place)?;
            run.items(Pass::Store).await
        };
        stored.await.map_err(|failure| ending(failure, "the import is incomplete: run it again to continue"))?;
    }
    let Counts { read, new, .. } = run.counts;
    let mut text = format!("imported {}", read.text());
    let (streams, records) = (read.streams - new.streams, read.records - new.records);
    if (streams, records) != (0, 0) {
        text +=
            &format!(", of which {} and {} existed already", counted(streams, "stream"), counted(records, "record"));
    }
    let mut value = json!({
        "streams": read.streams, "records": read.records, "new_streams": new.streams, "new_records": new.records,
    });
    if timers > 0 {
        run.meter.say(&timers_not_set("the export", timers, server));
        value["timers_not_set"] = timers.into();
    }
    Ok((text, value))
}

impl Run<'_> {
    /// Handles all items of the parser.
    async fn items(&mut self, pass: Pass) -> Result<(), Failure> {
        let (counts, mut current) = (&mut self.counts, None::<Target<'_>>);
        loop {
            let item = self.parser.next().await?;
            if let Some(target) = current.take_if(|_| matches!(item, None | Some(Item::Stream(_)))) {
                let name = target.name().to_owned();
                target.finish().await.map_err(|failure| about(&name, failure))?;
            }
            let place = self.parser.place();
            let within = |name: &str, failure| about(&format!("line {}: {name}", place.line), failure);
            match item {
                None => return Ok(()),
                Some(Item::Stream(wanted)) => {
                    counts.streams.extend((pass == Pass::Check).then_some((wanted.activity, place)));
                    counts.trimmed += u64::from(wanted.positions.start > 0);
                    counts.timers += wanted.timers;
                    let name = wanted.name.clone();
                    let opened = Target::open(self.client, *wanted, pass, self.meter).await;
                    let target = current.insert(opened.map_err(|failure| within(&name, failure))?);
                    counts.read.streams += 1;
                    counts.new.streams += u64::from(target.is_new());
                }
                Some(Item::Record(stored)) => {
                    let target = current.as_mut().expect("the parser returns a stream before its records");
                    let is_new = target.add(stored).await.map_err(|failure| within(target.name(), failure))?;
                    counts.read.records += 1;
                    counts.new.records += u64::from(is_new);
                    if counts.read.records.is_multiple_of(YIELD_RECORDS) {
                        tokio::task::yield_now().await;
                    }
                }
                Some(Item::Snapshot(snapshot)) => {
                    let target = current.as_mut().expect("the parser returns a stream before its snapshots");
                    target.add_snapshot(&snapshot).await.map_err(|failure| within(target.name(), failure))?;
                    counts.read.snapshots += 1;
                }
            }
            self.meter.show(|| match self.total {
                None => format!("checking: {}", counted(counts.read.records, "record")),
                Some(total) => format!("importing: {} of {}", counts.read.records, counted(total.records, "record")),
            });
        }
    }
}

fn about(place: &str, failure: Failure) -> Failure {
    Failure { text: format!("{place}: {}", failure.text), ..failure }
}

/// Adds the state of the import to a failure. A repetition finds out what became of a request with an unknown outcome.
fn ending(failure: Failure, state: &str) -> Failure {
    let end = if failure.end == End::Unknown { End::Late } else { failure.end };
    Failure { text: printable(&format!("{}; {state}", failure.text)), end, ..failure }
}
