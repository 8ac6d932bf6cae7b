//! Reads the messages around the matches of `ursula stream grep`. Near matches share one request, which has all
//! messages between them. Prints nothing.

use bytes::Bytes;
use futures_util::future::try_join;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http::Method;
use ursula_client::request::{Repeat, Request, encoded};
use ursula_client::{Client, Error, Event, LastOptions, Offset, Position};

use crate::stream::archive::position;

/// To read this much between two matches costs about as much as two requests for only their context.
const NEAR_BYTES: u64 = 64 << 10;
const NEAR_MESSAGES: u64 = 1000;
/// The most content of a shared request.
const RANGE_BYTES: u64 = 256 << 10;
/// The ranges that are read at a time, and so are in memory.
const IN_FLIGHT_MAX: usize = 8;

/// The context between two matches. Its parts may overlap. A part is `None` if it was trimmed or deleted after the search.
pub(super) struct Gap {
    /// The messages after the earlier match.
    pub(super) after: Option<Vec<Event>>,
    /// The messages before the later match.
    pub(super) before: Option<Vec<Event>>,
}

/// Consecutive matches, and the match before them. Several matches are always near each other.
struct Range<'a> {
    last: Option<&'a Event>,
    matches: &'a [Event],
}

/// The gap before each match, with `count` messages on each side. `last` is the match before the first one.
pub(super) fn before_each<'a>(
    client: &'a Client,
    mut last: Option<&'a Event>,
    mut matches: &'a [Event],
    count: u64,
) -> impl Stream<Item = Result<Gap, Error>> {
    let ranges = std::iter::from_fn(move || {
        let length = last.map_or(0, |last| near_matches(last, matches)).max(1);
        let range = Range { last, matches: matches.split_off(..length)? };

        last = range.matches.last();
        Some(range)
    });

    let gaps = stream::iter(ranges).map(move |range| range.read(client, count)).buffered(IN_FLIGHT_MAX);
    gaps.map_ok(|gaps| stream::iter(gaps).map(Ok)).try_flatten()
}

impl Gap {
    /// Reads each side with a request of its own.
    pub(super) async fn read(
        client: &Client,
        last: Option<&Event>,
        next: Option<&Event>,
        count: u64,
    ) -> Result<Gap, Error> {
        let after = async {
            let Some(last) = last else { return Ok(Vec::new()) };
            let end =
                next.filter(|next| next.stream == last.stream).map_or(Position::Now, |next| (&next.offset).into());

            client.stream(&last.stream).read(&last.next).to(end).limit(count).into_vec().await
        };
        let before = async {
            let Some(next) = next else { return Ok(Vec::new()) };
            let options = LastOptions::default().before(&next.offset);

            Ok(client.stream(&next.stream).last_with(count, &options).await?.events)
        };

        let (after, before) = Box::pin(try_join(unless_gone(after), unless_gone(before))).await?;
        Ok(Gap { after, before })
    }

    /// Takes the gap from records, one on each line, and parses only few of them. `None` if they lack a part of it.
    fn within(lines: &[Bytes], last: &Event, next: &Event, count: usize) -> Option<Gap> {
        let parse = |line: &Bytes| Event::from_record(line, &last.stream);
        let index = |at: &Offset| lines.partition_point(|line| parse(line).is_some_and(|event| event.offset < *at));
        let between = lines.get(index(&last.next)..index(&next.offset))?;

        let count = count.min(between.len());
        let after: Vec<Event> = between[..count].iter().map(parse).collect::<Option<_>>()?;
        let before: Vec<Event> = between[between.len() - count..].iter().map(parse).collect::<Option<_>>()?;

        let is_whole =
            after.first().unwrap_or(next).offset == last.next && before.last().unwrap_or(last).next == next.offset;
        is_whole.then_some(Gap { after: Some(after), before: Some(before) })
    }
}

impl Range<'_> {
    /// The gap before each match.
    async fn read(self, client: &Client, count: u64) -> Result<Vec<Gap>, Error> {
        let lines = self.lines(client).await?;

        let (mut gaps, mut last) = (Vec::new(), self.last);
        for next in self.matches {
            let same = last.filter(|last| last.stream == next.stream);
            gaps.push(match same.and_then(|last| Gap::within(&lines, last, next, count as usize)) {
                Some(gap) => gap,
                None => Gap::read(client, last, Some(next), count).await?,
            });
            last = Some(next);
        }
        Ok(gaps)
    }

    /// The records from the end of the match before the range to its last match; none if these are far apart.
    async fn lines(&self, client: &Client) -> Result<Vec<Bytes>, Error> {
        let last = self.last.filter(|last| is_near(last, &self.matches[0]));
        let Some((last, end)) = last.zip(self.matches.last()) else { return Ok(Vec::new()) };

        let [from, until] = [&last.next, &end.offset].map(|offset| encoded(&offset.to_string()));
        let path = format!("{}?format=records&offset={from}&until={until}", client.stream(&last.stream).path());
        let request = Request::new(Method::GET, path, Repeat::Read);
        let body = unless_gone(client.send(&request)).await?.map(|response| response.body).unwrap_or_default();

        let text = str::from_utf8(&body).unwrap_or_default();
        Ok(text.lines().map(|line| body.slice_ref(line.as_bytes())).collect())
    }
}

async fn unless_gone<T>(read: impl Future<Output = Result<T, Error>>) -> Result<Option<T>, Error> {
    match read.await {
        Err(error) if matches!(error.code(), Some("offset_gone" | "stream_not_found" | "stream_gone")) => Ok(None),
        read => read.map(Some),
    }
}

/// How many of the first matches share a request that begins after `last`.
fn near_matches(last: &Event, matches: &[Event]) -> usize {
    let earlier = std::iter::once(last).chain(matches);
    let fits = |next: &Event| distance(&last.next, &next.offset) <= RANGE_BYTES;

    earlier.zip(matches).take_while(|(earlier, next)| is_near(earlier, next) && fits(next)).count()
}

fn is_near(last: &Event, next: &Event) -> bool {
    // The match stands for the size of the messages after it.
    let bytes_max = NEAR_BYTES.min(distance(&last.offset, &last.next).saturating_mul(NEAR_MESSAGES));

    last.stream == next.stream && distance(&last.next, &next.offset) <= bytes_max
}

/// The bytes between two offsets; the greatest number if they are not in order.
fn distance(from: &Offset, to: &Offset) -> u64 {
    let [from, to] = [from, to].map(|offset| position(&offset.to_string()).ok());

    from.zip(to).and_then(|(from, to)| to.checked_sub(from)).unwrap_or(u64::MAX)
}
