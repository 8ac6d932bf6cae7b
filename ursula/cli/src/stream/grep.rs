//! `ursula stream grep`: prints the messages of one stream or of many that have a text or match conditions.

mod context;

use std::cell::{Cell, RefCell};
use std::io::{IsTerminal, stdout};
use std::pin::{Pin, pin};
use std::sync::Arc;

use clap::Args;
use futures_util::{FutureExt, StreamExt};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;
use ursula_client::{Client, Event, EventData, Filter, Position, Search, SearchProgress};
use ursula_common::Millis;

use self::context::Gap;
use super::events::{self, Lines, PROGRESS_INTERVAL};
use super::excerpt::Wanted;
use super::filter::filter_of;
use super::sink::json_line;
use super::terminal::{counted, printable};
use super::{say, until_stopped};
use crate::advice::shell_flag;
use crate::failure::{End, Failure};
use crate::format::Format;
use crate::time_flag::{self, date_of, rfc3339};

/// The most matches whose context is read together.
const BATCH_MATCHES: usize = 4096;

/// Flags of `ursula stream grep`.
#[derive(Debug, Args)]
pub(super) struct GrepFlags {
    /// The text to find. It is no regular expression.
    #[arg(required_unless_present = "conditions")]
    text: Option<String>,
    /// Search the streams with this prefix. The default is the whole bucket.
    #[arg(long, default_value = "")]
    prefix: String,
    /// Search only this stream.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["prefix", "having"])]
    pub(super) stream: Option<String>,
    /// Search only streams whose attributes match this condition, such as /user=ada. Repeatable.
    #[arg(long, value_name = "CONDITION")]
    having: Vec<String>,
    /// Treat upper and lower case alike in the text.
    #[arg(long, short, requires = "text")]
    ignore_case: bool,
    /// Find the text across consecutive messages: in the deltas of known formats, at a pointer such as /text, or none.
    #[arg(long, value_name = "POINTER", default_value = "deltas")]
    join: String,
    /// Only JSON messages that match this condition, such as /type=error or '/ms>500'. Repeatable.
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Only messages of this time or later, such as 2030-01-31T12:00:00Z, 14:32Z or 10m (ago).
    #[arg(long, value_name = "TIME", value_parser = time_flag::past)]
    at: Option<Millis>,
    /// Only messages before this time.
    #[arg(long, value_name = "TIME", value_parser = time_flag::past)]
    until: Option<Millis>,
    /// Continue a search that was interrupted, at the position that it printed.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["stream", "count", "context"])]
    after: Option<String>,
    #[command(flatten)]
    shown: Shown,
    /// Stop after this many matches.
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
}

/// What is printed of the matches.
#[derive(Debug, Args)]
#[group(multiple = false)]
struct Shown {
    /// Print only the names of the streams that have a match.
    #[arg(long, short = 'l')]
    names_only: bool,
    /// Print only the number of matches of each stream that has one.
    #[arg(long, short)]
    count: bool,
    /// Also print this many messages before and after each match, from 1 to 1000.
    #[arg(long, short = 'C', value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1000))]
    context: Option<u64>,
    /// Print the text around each match instead of its message, as on a terminal.
    #[arg(long, requires = "text")]
    excerpt: bool,
}

/// Prints the matches in their order.
struct Printer<'a> {
    client: &'a Client,
    flags: &'a GrepFlags,
    format: Format,
    wants_excerpts: bool,
    lines: Lines,
    /// The last match, and the number of matches in its stream so far.
    last: Option<(Event, u64)>,
    /// The last stream that has lacked context.
    incomplete: Cell<Option<Arc<str>>>,
}

/// Prints a line for each match.
pub(super) async fn grep(client: &Client, flags: &GrepFlags, format: Format) -> Result<(), Failure> {
    // As in a search of the server, also for one stream and for the context.
    let client = &client.without_renewal();
    let printed = RefCell::default();
    let work = Box::pin(print_matches(client, flags, format, &printed));
    let outcome = until_stopped(work, async || "interrupted".to_owned()).await;
    outcome.map_err(|mut failure| {
        if matches!(failure.end, End::Interrupted | End::Late) {
            failure.text.extend(flags.continuation(&printed.borrow()));
        }
        failure
    })
}

/// Keeps in `printed` a point of the search before which all matches are written.
async fn print_matches(
    client: &Client,
    flags: &GrepFlags,
    format: Format,
    printed: &RefCell<SearchProgress>,
) -> Result<(), Failure> {
    let (sender, reached) = watch::channel(SearchProgress::default());
    let report = move |progress: &SearchProgress| {
        sender.send_replace(progress.clone());
    };
    let matches = match &flags.stream {
        Some(name) => {
            let end = flags.until.map_or(Position::Now, |until| position(Millis(until.0.saturating_sub(1))));
            let events = client.stream(name).read(position(flags.at.unwrap_or(Millis(0)))).to(end);
            let limit = if flags.shown.names_only { Some(1) } else { flags.limit };
            limit.into_iter().fold(events.matching(flags.filter()), ursula_client::Events::limit).left_stream()
        }
        None => client.search_with_progress(flags.search(), report).right_stream(),
    };
    let wants_excerpts = flags.shown.excerpt || stdout().is_terminal();
    let mut printer =
        Printer { client, flags, format, wants_excerpts, lines: Lines::new(), last: None, incomplete: Cell::default() };
    let (began, mut found) = (Instant::now(), 0u64);
    let progress = |found: u64| {
        printed.replace(reached.borrow().clone());
        let time = began.elapsed();
        let line = format!("searching for {} s, {found} found{}", time.as_secs(), extent(&printed.borrow()));
        (time >= PROGRESS_INTERVAL).then_some(line)
    };

    let mut matches = matches.peekable();
    loop {
        let first = match printer.lines.next_of(&mut matches, || progress(found)).await {
            Ok(Some(first)) => first,
            Ok(None) => break,
            Err(failure) => {
                // A search that has met a gap fails after all its matches.
                printer.count_before(None);
                printer.lines.flush().await?;
                return Err(failure);
            }
        };

        let mut batch = vec![first];
        while batch.len() < BATCH_MATCHES
            && let Some(Some(Ok(event))) = Pin::new(&mut matches).next_if(Result::is_ok).now_or_never()
        {
            batch.push(event);
        }

        found += batch.len() as u64;
        printer.print_all(&batch).await?;
    }

    printer.end().await?;
    if found == 0 {
        say("nothing matches");
    }
    printer.lines.flush().await
}

impl Printer<'_> {
    /// Prints matches, each after its context.
    async fn print_all(&mut self, matches: &[Event]) -> Result<(), Failure> {
        let Some(count) = self.flags.shown.context else {
            return matches.iter().try_for_each(|event| self.print(event));
        };
        let last = self.last.as_ref().map(|(last, _)| last.clone());
        let mut gaps = pin!(context::before_each(self.client, last.as_ref(), matches, count));

        for event in matches {
            let gap = self.lines.next_of(&mut gaps, || None).await?.expect("each match has a gap before it");
            self.print_context(gap, Some(event))?;
            self.print(event)?;
        }
        Ok(())
    }

    /// Prints what follows the last match.
    async fn end(&mut self) -> Result<(), Failure> {
        if let (Some(count), Some((last, _))) = (self.flags.shown.context, &self.last) {
            let gap = Gap::read(self.client, Some(last), None, count).await?;
            self.print_context(gap, None)?;
        }

        self.count_before(None);
        Ok(())
    }

    fn print(&mut self, event: &Event) -> Result<(), Failure> {
        let before = self.count_before(Some(event));
        let line = match (&self.flags.shown, self.format) {
            (Shown { count: true, .. }, _) => String::new(),
            (Shown { names_only: true, .. }, Format::Text) => format!("{}\n", event.stream),
            (Shown { names_only: true, .. }, Format::Json) => json_line(&json!({ "name": &*event.stream })),
            (_, format) => match self.excerpt(event) {
                Some(excerpt) => events::text_line(event, &excerpt),
                None => events::line(event, format)?,
            },
        };
        self.lines.push(&line);
        self.last = Some((event.clone(), before + 1));
        Ok(())
    }

    /// Stands for the context of a match that is gone, and says so once for its stream.
    fn missing(&self, event: Option<&Event>) -> Vec<Event> {
        if let Some(Event { stream, .. }) = event
            && self.incomplete.replace(Some(stream.clone())).as_ref() != Some(stream)
        {
            say(&printable(&format!("{stream} was trimmed or deleted during the search, so some context is missing")));
        }
        Vec::new()
    }

    /// Prints the count of a stream that has ended. Returns the matches so far in the stream of the next match.
    fn count_before(&mut self, next: Option<&Event>) -> u64 {
        let last = self.last.take();
        let same = last.as_ref().filter(|(last, _)| next.is_some_and(|next| next.stream == last.stream));
        if let Some((last, count)) = last.as_ref().filter(|_| self.flags.shown.count && same.is_none()) {
            self.lines.push(&match self.format {
                Format::Text => printable(&format!("{}  {count}", last.stream)) + "\n",
                Format::Json => json_line(&json!({ "name": &*last.stream, "count": count })),
            });
        }
        same.map_or(0, |(_, count)| *count)
    }

    /// Prints the messages after the last match and before the next, each once. As in grep, `--` marks a gap.
    fn print_context(&mut self, gap: Gap, next: Option<&Event>) -> Result<(), Failure> {
        let after = gap.after.unwrap_or_else(|| self.missing(self.last.as_ref().map(|(last, _)| last)));
        let mut before = gap.before.unwrap_or_else(|| self.missing(next));

        let last = self.last.as_ref().map(|(last, _)| last);
        let is_same_stream = last.zip(next).is_some_and(|(last, next)| last.stream == next.stream);
        let printed = after.last().or(last).filter(|_| is_same_stream).map(|event| event.next.clone());

        before.retain(|event| printed.as_ref().is_none_or(|printed| event.offset >= *printed));
        let has_gap =
            last.is_some() && before.first().or(next).is_some_and(|first| Some(&first.offset) != printed.as_ref());

        for event in &after {
            self.lines.push(&events::line(event, self.format)?);
        }
        self.lines.push(if has_gap && self.format == Format::Text { "--\n" } else { "" });
        before.iter().try_for_each(|event| events::line(event, self.format).map(|line| self.lines.push(&line)))
    }

    /// Programs get whole messages, unless the text cannot be read in those.
    fn excerpt(&self, event: &Event) -> Option<String> {
        let text = self.flags.text.as_deref().filter(|_| self.format == Format::Text)?;
        let (wanted, EventData::Json(message)) = (Wanted { text, ignores_case: self.flags.ignore_case }, &event.data)
        else {
            return None;
        };
        let joined = || wanted.in_text(event.joined.as_deref()?);
        if !self.wants_excerpts && event.joined.is_none() && !message.contains(&b'\\') {
            return None;
        }
        match wanted.in_message(message) {
            Some((_, 1)) if !self.wants_excerpts => None,
            own => joined().or(own.map(|(excerpt, _)| excerpt)),
        }
    }
}

impl GrepFlags {
    fn filter(&self) -> Filter {
        filter_of(&self.conditions, self.text.as_slice()).ignore_case(self.ignore_case).join(&self.join)
    }

    /// How to continue a search. Counts and context would lack what belongs to the last match.
    fn continuation(&self, printed: &SearchProgress) -> Option<String> {
        if printed.next.is_empty() || self.shown.count || self.shown.context.is_some() {
            return None;
        }
        let mut text =
            format!(" after a search{}; continue with {}", extent(printed), shell_flag("--after", &printed.next));
        // The position is valid only with the same times, and `10m` would mean another one.
        for (flag, time) in [("at", self.at), ("until", self.until)] {
            if let Some(time) = time {
                text += &format!(" --{flag} {}", rfc3339(date_of(time)));
            }
        }
        Some(printable(&text))
    }

    fn search(&self) -> Search {
        let search = Search::new(&self.prefix, self.filter()).having(filter_of(&self.having, &[]));
        let search = search.after(self.after.clone().unwrap_or_default());
        let search = self.at.into_iter().fold(search, |search, at| search.at(date_of(at).into()));
        let search = self.until.into_iter().fold(search, |search, until| search.until(date_of(until).into()));
        self.limit.into_iter().fold(if self.shown.names_only { search.last(1) } else { search }, Search::limit)
    }
}

/// How far a search has come, if the server tells.
fn extent(progress: &SearchProgress) -> String {
    let mut text = String::new();
    if progress.streams > 0 {
        text += &format!(" in {}", counted(progress.streams, "stream"));
    }
    if let Some(time) = progress.time {
        let time = rfc3339(time);
        let minute = time.rsplit_once(':').map_or("", |(minute, _)| minute);
        text += &format!(" back to {minute}Z");
    }
    text
}

fn position(time: Millis) -> Position {
    Position::Time(date_of(time).into())
}
