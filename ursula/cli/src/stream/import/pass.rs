//! One pass over the streams of an export. Small streams are handled together, in waves. Only their last appends have
//! an order: they share a request, so that the copies have the order of activity of their sources.

use std::cell::{Cell, RefCell};

use ursula_client::Client;

use super::YIELD_RECORDS;
use super::parse::{Activity, Item, Parser, Wanted};
use super::source::LinePosition;
use super::target::{Pass, Target};
use crate::failure::Failure;
use crate::stream::archive::Totals;
use crate::stream::copy::{concurrently, next_millisecond, store_in_order};
use crate::stream::terminal::{Meter, counted};

/// The size of a wave, which is in memory.
const WAVE_BYTES: usize = 4 << 20;
const WAVE_STREAMS: usize = 100;
/// A larger stream is handled alone, while it is read.
const SMALL_BYTES: usize = 256 << 10;
/// The memory of an item beside its bytes.
const ITEM_BYTES: usize = 64;

/// A stream of the export.
pub(super) struct Entry {
    pub(super) activity: Activity,
    pub(super) place: LinePosition,
    /// The memory of its items.
    bytes: usize,
    /// Then its creation is its last activity, which cannot share a request.
    is_empty: bool,
    pub(super) is_trimmed: bool,
    pub(super) may_exist: bool,
}

/// See the documentation of the module.
pub(super) struct Run<'a> {
    client: &'a Client,
    meter: &'a RefCell<Meter>,
    pass: Pass,
    total: Totals,
    records: Cell<u64>,
    /// Streams and records that the server lacked.
    new: RefCell<Totals>,
}

impl Entry {
    pub(super) fn of(wanted: &Wanted, place: LinePosition) -> Entry {
        let (bytes, is_empty) = (wanted.attributes.get().len(), wanted.positions.is_empty());
        let is_trimmed = wanted.positions.start > 0;

        Entry { activity: wanted.activity, place, bytes, is_empty, is_trimmed, may_exist: true }
    }

    /// Counts a record or a snapshot.
    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += ITEM_BYTES + bytes;
    }
}

impl<'a> Run<'a> {
    pub(super) fn new(client: &'a Client, meter: &'a RefCell<Meter>, pass: Pass, total: Totals) -> Run<'a> {
        Run { client, meter, pass, total, records: Cell::new(0), new: RefCell::default() }
    }

    /// Handles streams in their order. Returns what the server lacked.
    pub(super) async fn all(self, parser: &mut Parser, mut streams: &mut [Entry]) -> Result<Totals, Failure> {
        while !streams.is_empty() {
            let (wave, rest) = streams.split_at_mut(self.wave_length(streams));
            let mut targets = match wave {
                [stream] => vec![self.alone(parser, stream).await?],
                _ => self.together(parser, wave).await?,
            };

            for (stream, target) in wave.iter_mut().zip(&targets) {
                stream.may_exist = !target.is_new();
            }
            if self.pass == Pass::Store {
                finish(&mut targets).await?;
            }
            streams = rest;
        }
        Ok(self.new.into_inner())
    }

    /// How many of the first streams are handled together.
    fn wave_length(&self, streams: &[Entry]) -> usize {
        let mut bytes = 0;
        let fits = |stream: &&Entry| {
            bytes += stream.bytes;
            bytes <= WAVE_BYTES && stream.bytes <= SMALL_BYTES && !(stream.is_empty && self.pass == Pass::Store)
        };

        streams.iter().take(WAVE_STREAMS).take_while(fits).count().max(1)
    }

    /// Handles a stream up to its last appends.
    async fn alone(&self, parser: &mut Parser, stream: &Entry) -> Result<Target<'a>, Failure> {
        let mut target = self.open(stream, description(parser, stream).await?).await?;

        while self.needs_items(&target)
            && let Some(item) = parser.next().await?
        {
            self.add(&mut target, parser.place().line, item).await?;
        }

        target.end_records().map_err(about(target.name()))?;
        Ok(target)
    }

    /// The same for small streams, whose items it reads into memory.
    async fn together(&self, parser: &mut Parser, wave: &[Entry]) -> Result<Vec<Target<'a>>, Failure> {
        let mut opening = Vec::new();
        for stream in wave {
            opening.push(self.open(stream, description(parser, stream).await?));
        }
        let mut targets = concurrently(opening).await?;

        let mut filling = Vec::new();
        for (stream, target) in wave.iter().zip(&mut targets).filter(|(_, target)| self.needs_items(target)) {
            description(parser, stream).await?;
            let mut items = Vec::new();
            while let Some(item) = parser.next().await? {
                items.push((parser.place().line, item));
            }
            filling.push(self.fill(target, items));
        }

        concurrently(filling).await?;
        Ok(targets)
    }

    /// A missing stream has no conflicts.
    fn needs_items(&self, target: &Target<'a>) -> bool {
        self.pass == Pass::Store || !target.is_new()
    }

    /// Adds all items of a stream, each with the number of its line.
    async fn fill(&self, target: &mut Target<'a>, items: Vec<(u64, Item)>) -> Result<(), Failure> {
        for (line, item) in items {
            self.add(target, line, item).await?;
        }

        target.end_records().map_err(about(target.name()))
    }

    async fn open(&self, stream: &Entry, wanted: Wanted) -> Result<Target<'a>, Failure> {
        let place = format!("line {}: {}", stream.place.line, wanted.name);
        let opened = Target::open(self.client, wanted, self.pass, stream.may_exist, self.meter).await;
        let target = opened.map_err(|failure| at(&place, failure))?;

        self.new.borrow_mut().streams += u64::from(target.is_new());
        Ok(target)
    }

    async fn add(&self, target: &mut Target<'a>, line: u64, item: Item) -> Result<(), Failure> {
        let is_new = match item {
            Item::Stream(_) => unreachable!("the parser returns the items of one stream"),
            Item::Snapshot(snapshot) => target.add_snapshot(snapshot).await.map(|()| false),
            Item::Record(stored) => {
                self.count_record().await;
                target.add(stored).await
            }
        };

        let is_new = is_new.map_err(|failure| at(&format!("line {line}: {}", target.name()), failure))?;
        self.new.borrow_mut().records += u64::from(is_new);
        Ok(())
    }

    async fn count_record(&self) {
        self.records.update(|records| records + 1);
        if self.records.get().is_multiple_of(YIELD_RECORDS) {
            tokio::task::yield_now().await;
        }

        let verb = if self.pass == Pass::Check { "comparing" } else { "importing" };
        let progress = || format!("{verb}: {} of {}", self.records.get(), counted(self.total.records, "record"));
        self.meter.borrow_mut().show(progress);
    }
}

/// Stores the last appends in the order of the streams, and completes those.
async fn finish(targets: &mut [Target<'_>]) -> Result<(), Failure> {
    let mut copiers: Vec<_> = targets.iter_mut().map(|target| &mut target.copier).collect();
    store_in_order(&mut copiers).await?;

    concurrently(targets.iter_mut().map(async |target| target.finish().await.map_err(about(target.name())))).await?;
    next_millisecond().await;
    Ok(())
}

/// Goes back to a stream, and reads its first item.
pub(super) async fn description(parser: &mut Parser, stream: &Entry) -> Result<Wanted, Failure> {
    parser.repeat(stream.place)?;

    match parser.next().await? {
        Some(Item::Stream(wanted)) => Ok(*wanted),
        _ => Err(Failure::refused("the input has changed during the import")),
    }
}

fn about(name: &str) -> impl FnOnce(Failure) -> Failure {
    move |failure| at(name, failure)
}

fn at(place: &str, failure: Failure) -> Failure {
    Failure { text: format!("{place}: {}", failure.text), ..failure }
}
