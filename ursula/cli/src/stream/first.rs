//! `ursula stream first`: finds the first event after which the state of a stream meets conditions.
//!
//! The fold runs here. A server could only be asked for some of the states, which misses a condition that holds for a while.

use bytes::Bytes;
use clap::Args;
use ursula_client::{Event, EventData, Events, Position, Stream};
use ursula_common::condition::Condition;
use ursula_common::{json, work};
use ursula_folds::{Fold, Input, Instance, Limits};

use super::terminal::{Meter, counted};
use super::{events, say};
use crate::failure::Failure;
use crate::fold::{self, EngineFlags};
use crate::format::Format;
use crate::output::print;

/// With `--stays`, the least number of events between two tests of the state.
const STRIDE: usize = 1000;
/// The most bytes of such events in memory.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// Flags of `ursula stream first`.
#[derive(Debug, Args)]
pub(super) struct FirstFlags {
    /// A condition on the state, such as '/balance<0'. Repeatable.
    #[arg(long = "where", value_name = "CONDITION", value_parser = Condition::parse)]
    #[arg(required_unless_present = "contains")]
    conditions: Vec<Condition>,
    /// A text that the state has. Repeatable.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    contains: Vec<String>,
    /// A built-in fold such as "sum /cents", a WASM module or a script. The default is the built-in fold of the stream.
    #[arg(long, value_name = "FOLD")]
    fold: Option<String>,
    /// Skip the events that the fold refuses, instead of stopping at the first one.
    #[arg(long, requires = "fold")]
    skip_refused: bool,
    /// The conditions stay true once they are met. Only some states are tested then, which is much faster for a large state.
    #[arg(long)]
    stays: bool,
    #[command(flatten)]
    engine: EngineFlags,
}

/// A state on its way through the stream.
struct Search<'a> {
    flags: &'a FirstFlags,
    instance: Instance,
    input: Input,
    is_json: bool,
    /// The state of `instance`, as it was saved for the last test.
    state: Bytes,
}

/// Prints the event, and the offset of the state after it. The exit code is 1 if there is none, and 2 for every failure.
pub(super) async fn first(stream: &Stream, flags: &FirstFlags, format: Format) -> Result<(), Failure> {
    let Some(tested) = print_first(stream, flags, format).await.map_err(Failure::undecided)? else { return Ok(()) };

    let states = if flags.stays { "none of the states that --stays has tested" } else { "no state" };
    Err(Failure::refused(format!("{states} meets the conditions, in {}", counted(tested as u64, "event"))))
}

/// Returns the number of events if none of them is the wanted one.
async fn print_first(stream: &Stream, flags: &FirstFlags, format: Format) -> Result<Option<usize>, Failure> {
    let properties = stream.properties().await?;
    if let Some(earliest) = properties.earliest_offset() {
        return Err(Failure::refused(format!(
            "the stream was trimmed before {earliest}, so its first states cannot be computed"
        )));
    }

    let input = Input::of(properties.content_type());
    let mut search = Search::start(stream, input, flags).await?;

    let mut events = stream.read(Position::Start);
    let mut meter = Meter::new(true);
    let mut tested = 0;

    while let batch = search.next_batch(&mut events).await?
        && !batch.is_empty()
    {
        if let Some(index) = search.first_of(&batch)? {
            drop(meter);
            let event = &batch[index];
            print(events::line(event, format)?.as_bytes());
            say(&format!(
                "the state meets the conditions after event {}, which ends at {}",
                tested + index + 1,
                event.next
            ));
            return Ok(None);
        }

        tested += batch.len();
        meter.show(|| format!("{tested} events so far"));
    }

    Ok(Some(tested))
}

impl<'a> Search<'a> {
    async fn start(stream: &Stream, input: Input, flags: &'a FirstFlags) -> Result<Search<'a>, Failure> {
        let limits = Limits::default();
        let (fold, skips_refused) = match &flags.fold {
            Some(text) => (fold::find(text, &flags.engine, &limits)?, flags.skip_refused),
            None => own_fold(stream).await?,
        };

        let is_json = Input::of(fold.content_type()) == Input::Json;
        let is_text = fold.content_type().starts_with("text/");
        if !is_json && (!is_text || !flags.conditions.is_empty()) {
            return Err(Failure::refused(format!(
                "the state has the type {}: --where needs JSON, and --contains JSON or text",
                fold.content_type()
            )));
        }

        let mut instance = fold.start(input, &limits)?;
        if skips_refused {
            instance.skip_refused();
        }

        let state = instance.save()?;
        Ok(Search { flags, instance, input, is_json, state })
    }

    /// The events up to the next test. With `--stays` they are as large as the state, so tests cost no more than reading.
    async fn next_batch(&self, events: &mut Events) -> Result<Vec<Event>, Failure> {
        // In other streams an event can cross records, and a saved state lacks its first part.
        let may_skip_tests = self.flags.stays && self.input == Input::Json;
        let mut batch = Vec::new();
        let mut bytes = 0;

        while let Some(event) = events.next().await.transpose()? {
            if let EventData::Json(message) = &event.data {
                bytes += message.len();
            }
            batch.push(event);

            let is_long_enough = batch.len() >= STRIDE && bytes >= self.state.len();
            if !may_skip_tests || is_long_enough || bytes >= BATCH_BYTES_MAX {
                break;
            }
        }

        Ok(batch)
    }

    /// The index of the first event that makes the conditions true, if they are true after the last one.
    fn first_of(&mut self, batch: &[Event]) -> Result<Option<usize>, Failure> {
        if batch.len() == 1 {
            return Ok(self.is_met_after(batch)?.then_some(0));
        }

        let before = self.state.clone();
        // A fold that stops within the batch may have met the conditions before that.
        if matches!(self.is_met_after(batch), Ok(false)) {
            return Ok(None);
        }

        self.instance.load(&before)?;
        self.state = before;

        let (earlier, later) = batch.split_at(batch.len() / 2);
        match self.first_of(earlier)? {
            Some(index) => Ok(Some(index)),
            None => Ok(self.first_of(later)?.map(|index| earlier.len() + index)),
        }
    }

    fn is_met_after(&mut self, events: &[Event]) -> Result<bool, Failure> {
        for event in events {
            let stopped =
                |error| Failure::refused(format!("the fold stopped at {}: {error}; see --skip-refused", event.offset));
            self.instance.fold(&page_of(event, self.input)?).map_err(stopped)?;
        }

        self.state = self.instance.save()?;

        let holds = |condition: &Condition| work::finish(condition.matches(&self.state, &mut work::Meter::default()));

        Ok(self.flags.conditions.iter().all(holds) && self.has_texts(&self.state))
    }

    fn has_texts(&self, state: &[u8]) -> bool {
        self.flags.contains.iter().all(|wanted| {
            let text = if self.is_json { json::unescaped_until(state, state.len()).0 } else { state.into() };

            String::from_utf8_lossy(&text).contains(wanted)
        })
    }
}

/// The fold of the bucket for this stream, and whether it skips events.
async fn own_fold(stream: &Stream) -> Result<(Fold, bool), Failure> {
    let folded = stream.folded_partial(Position::Now).await?;
    let Some(fold) = folded.version.and_then(|version| Fold::parse(&version).ok()) else {
        return Err(Failure::refused(format!("the fold {} is a program: name its file with --fold", folded.fold)));
    };

    Ok((fold, folded.skipped > 0))
}

/// An event as a read of only that event would return it.
fn page_of(event: &Event, input: Input) -> Result<Vec<u8>, Failure> {
    match &event.data {
        EventData::Json(message) if input == Input::Json => Ok([b"[", &message[..], b"]"].concat()),
        EventData::Json(text) => Ok(json::wtf8(&String::from_utf8_lossy(text)).unwrap_or_default().into_owned()),
        EventData::Binary(bytes) => Ok(bytes.to_vec()),
        _ => Err(Failure::refused("the stream was trimmed while it was read")),
    }
}
