//! `ursula stream diff`: finds where two streams differ. docs/guides/comparing.md describes the rules.

mod align;
mod document;
mod fields;
mod report;
mod side;
mod volatile;

use clap::Args;
use ursula_client::{Client, Offset, Position, Properties, Stream};
use ursula_common::{ClientOffset, ContentType};

use self::align::{Step, WINDOW_MAX};
use self::fields::Ignored;
use self::report::{Report, Unit};
use self::side::Side;
use super::http::ServerFlags;
use super::read::position_of;
use super::terminal::Meter;
use super::until_stopped;
use crate::advice::Advice;
use crate::failure::{End, Failure};
use crate::format::Format;

/// How many events of each side are read ahead of the comparison. They are also the sample for fields to ignore.
const READ_AHEAD: usize = 1000;
/// The offset that stands for the beginning of any stream.
const BEGINNING: &str = "-1";

/// Flags of `ursula stream diff`.
#[derive(Debug, Args)]
pub(super) struct DiffFlags {
    /// The name of one stream.
    left: String,
    /// The name of the other.
    right: String,
    /// Leave out the field at this JSON pointer, such as /id or '/items/*/time'. Repeatable.
    #[arg(long, value_name = "POINTER", value_parser = fields::parse_pattern)]
    ignore: Vec<String>,
    /// Stop after this many differences, from 1 to 10000.
    #[arg(long, short = 'n', value_name = "N", default_value_t = 10)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=10_000))]
    limit: u16,
    /// Begin at these offsets, one for each stream. Events are counted from there.
    #[arg(long, num_args = 2, value_names = ["LEFT", "RIGHT"], allow_hyphen_values = true, value_parser = parse_start)]
    offsets: Vec<String>,
    /// End at these offsets or times, one for each stream; now is the tail.
    #[arg(long, num_args = 2, value_names = ["LEFT", "RIGHT"], allow_hyphen_values = true)]
    until: Vec<String>,
    /// Compare the events of two Yjs documents, instead of their texts.
    #[arg(long)]
    events: bool,
}

/// A stream, and the part of it to compare.
struct Range {
    stream: Stream,
    properties: Properties,
    start: Option<Offset>,
    end: Position,
}

/// Prints the differences. As in `diff`, the exit code is 1 if there are any, and 2 for every failure.
pub(super) async fn diff(
    client: &Client,
    server: &ServerFlags,
    flags: &DiffFlags,
    format: Format,
) -> Result<(), Failure> {
    let work = Box::pin(find_differences(client, server, flags));
    let report = until_stopped(work, async || "interrupted".to_owned()).await.map_err(Failure::undecided)?;

    let proposals = report.proposed.iter();
    let advice = proposals.fold(flags.as_advice(), |advice, pointer| advice.flag("--ignore", pointer));
    report.print(format, !flags.ignore.is_empty(), &server.in_bucket(advice).to_string());

    if report.differences.is_empty() { Ok(()) } else { Err(Failure::of(End::Different, "")) }
}

async fn find_differences(client: &Client, server: &ServerFlags, flags: &DiffFlags) -> Result<Report, Failure> {
    // A look at two runs must not prolong their lives.
    let client = &client.without_renewal();
    let left = Range::open(client.stream(&flags.left), flags.offsets.first(), flags.until.first()).await?;
    let right = Range::open(client.stream(&flags.right), flags.offsets.last(), flags.until.last()).await?;
    check_types(&left, &right)?;

    let content_type = left.content_type();
    if !flags.ignore.is_empty() && !content_type.is_json() {
        let found = content_type.as_str();
        return Err(Failure::refused(format!("--ignore needs streams of application/json, not {found}")));
    }

    let wants_events = flags.events || !flags.offsets.is_empty() || !content_type.is_json();
    if !wants_events && let Some((left, right)) = document::lines_of_both(&left, &right).await? {
        return compare(Side::of_lines(left), Side::of_lines(right), flags, Unit::Line).await;
    }

    check_beginnings(&left, &right, server, flags)?;
    compare(left.events(), right.events(), flags, Unit::Event).await
}

async fn compare(mut left: Side, mut right: Side, flags: &DiffFlags, unit: Unit) -> Result<Report, Failure> {
    let ignored = Ignored::new(&flags.ignore);
    let mut report = Report::new(unit, flags.limit.into());
    let mut sample = None;
    let mut meter = Meter::new(true);

    while !report.has_more {
        tokio::try_join!(left.fill(READ_AHEAD), right.fill(READ_AHEAD))?;
        if left.is_empty() && right.is_empty() {
            break;
        }

        let equal = Side::skip_equal(&mut left, &mut right, &ignored);
        if equal > 0 {
            report.add_equal(equal);
            meter.show(|| format!("{} events are equal so far", report.equal));
            continue;
        }

        sample.get_or_insert_with(|| volatile::Sample::of(left.messages(), right.messages(), &ignored));
        for step in next_steps(&mut left, &mut right, &ignored).await? {
            report.add(step, &mut left, &mut right, &ignored);
        }
    }

    report.proposed =
        sample.map(|sample| sample.proposals(report.changed_pointers(), report.has_more)).unwrap_or_default();
    Ok(report)
}

/// The steps up to the place where the sides agree again. Reads only as far ahead as that needs.
async fn next_steps(left: &mut Side, right: &mut Side, ignored: &Ignored) -> Result<Vec<Step>, Failure> {
    let mut size = 16;

    loop {
        tokio::try_join!(left.fill(size), right.fill(size))?;
        let (left_window, right_window) = (left.window(size, ignored), right.window(size, ignored));

        if let Some(steps) = align::until_agreement(&left_window, &right_window) {
            return Ok(steps);
        }
        if size == WINDOW_MAX {
            return Ok(align::all(&left_window, &right_window));
        }
        size = WINDOW_MAX.min(size * 8);
    }
}

impl Range {
    async fn open(stream: Stream, start: Option<&String>, end: Option<&String>) -> Result<Range, Failure> {
        let properties = stream.properties().await.map_err(|error| named(&stream, error.into()))?;

        let start = start.map(|start| Offset::from(&**start));
        let end = match end.map(String::as_str) {
            // The tail of this moment, so that a stream that grows cannot keep the comparison from ending.
            None | Some("now") => properties.next_offset().map_or(Position::Now, Position::Offset),
            Some(BEGINNING) => Position::Offset(BEGINNING.into()),
            Some(text) => position_of(text).map_err(|why| Failure::refused(format!("--until {text}: {}", why.text)))?,
        };

        if let (Some(start), Position::Offset(end)) = (&start, &end)
            && start > end
        {
            return Err(named(&stream, Failure::refused(format!("the offset {start} is after the end {end}"))));
        }

        Ok(Range { stream, properties, start, end })
    }

    fn content_type(&self) -> ContentType {
        ContentType::parse(self.properties.content_type())
    }

    fn events(&self) -> Side {
        let start = self.start.clone().map_or(Position::Start, Position::Offset);

        Side::of_events(&self.stream, self.stream.read(start).to(self.end.clone()))
    }
}

fn parse_start(text: &str) -> Result<String, &'static str> {
    let is_offset = text == BEGINNING || text.parse::<ClientOffset>().is_ok();

    is_offset.then(|| text.to_owned()).ok_or("use an offset of the stream, or -1 for its beginning")
}

/// The failure with the name of the stream that it is about.
fn named(stream: &Stream, failure: Failure) -> Failure {
    Failure { text: format!("{}: {}", stream.name(), failure.text), ..failure }
}

fn check_types(left: &Range, right: &Range) -> Result<(), Failure> {
    let (left_type, right_type) = (left.content_type(), right.content_type());
    if left_type.same_media_type(&right_type) {
        return Ok(());
    }

    let (left_type, right_type) = (left_type.as_str(), right_type.as_str());
    let (left, right) = (left.stream.name(), right.stream.name());
    Err(Failure::refused(format!(
        "{left} has the type {left_type} and {right} has {right_type}: only streams of one type can be compared"
    )))
}

/// The first difference may be among trimmed events, so the user must ask for a comparison of the rest.
fn check_beginnings(left: &Range, right: &Range, server: &ServerFlags, flags: &DiffFlags) -> Result<(), Failure> {
    let is_trimmed = |range: &&Range| range.start.is_none() && range.properties.earliest_offset().is_some();
    let Some(trimmed) = [left, right].into_iter().find(is_trimmed) else { return Ok(()) };

    let beginning =
        |range: &Range| range.properties.earliest_offset().map_or(BEGINNING.to_owned(), |at| at.to_string());
    let advice = server.in_bucket(flags.as_advice().pair("--offsets", &[beginning(left), beginning(right)]));

    Err(Failure::refused(format!(
        "{} was trimmed, so its first events cannot be compared; begin both streams at the same event with --offsets. `{advice}` has \
         the earliest offsets",
        trimmed.stream.name()
    )))
}

impl DiffFlags {
    /// The command with the flags that decide what is compared.
    fn as_advice(&self) -> Advice {
        let command = Advice::new(if self.events { "stream diff --events" } else { "stream diff" });
        let command = command.operand(&self.left).operand(&self.right);
        let command = command.pair("--offsets", &self.offsets).pair("--until", &self.until);

        self.ignore.iter().fold(command, |advice, pointer| advice.flag("--ignore", pointer))
    }
}
