//! The questions of a seeker about one stream: pages backwards, ranges, and live reads with a filter.

use rand::RngExt as _;
use tokio::time::{Instant, sleep};

use super::{BUCKET, PAGES_MAX, PAUSE, Seeker, endless, entries, header};
use crate::load::features::{Live, Next, Opened};
use crate::model::{Bound, Filter, Question, Run, compare, fail};
use crate::violation::{Violation, ViolationKind};

impl Seeker {
    /// Reads the last messages before the tail or an offset, and all pages before them.
    pub(super) async fn read_backwards(&mut self, name: &str) -> Result<(), Violation> {
        let run = self.runs[name].clone();
        let (filter, last) = (self.maybe_filter(&run), self.pick(&[1, 3, 20]));
        let question = Question { filter, from: Bound::Open, until: self.some_bound(&run) };
        let path = format!("{BUCKET}/{name}?format=records&last={last}{}", filter.query());
        let (mut found, mut before) = (Vec::new(), parameter(&question.until, "before", "until"));
        let place = format!("{path}{before}");
        for _ in 0..PAGES_MAX {
            let response = self.caller.get(&format!("{path}{before}"), &[200]).await?;
            found.splice(..0, at_most(last, entries(&response.text())?)?);
            if header(&response, "stream-has-more")? == "false" {
                return compare(&run.answer(&question), &found).map_err(|violation| violation.seen(place));
            }
            before = format!("&before={}", header(&response, "stream-start-offset")?);
        }
        endless(&place)
    }

    /// Reads a range between offsets or times in pages.
    pub(super) async fn read_forwards(&mut self, name: &str) -> Result<(), Violation> {
        let run = self.runs[name].clone();
        let (filter, limit) = (self.maybe_filter(&run), self.pick(&[2, 5, 1000]));
        let until = match self.some_bound(&run) {
            // Without either, this would be a plain read.
            Bound::Open if filter == Filter::None => Bound::Offset(run.tail.clone()),
            until => until,
        };
        let question = Question { filter, from: self.some_bound(&run), until };
        let until = parameter(&question.until, "until", "until");
        let path = format!("{BUCKET}/{name}?format=records&limit={limit}{}{until}", filter.query());
        let (mut found, mut from) = (Vec::new(), parameter(&question.from, "offset", "at"));
        let place = format!("{path}{from}");
        for _ in 0..PAGES_MAX {
            let response = self.caller.get(&format!("{path}{from}"), &[200]).await?;
            found.extend(at_most(limit, entries(&response.text())?)?);
            if header(&response, "stream-has-more")? == "false" {
                return compare(&run.answer(&question), &found).map_err(|violation| violation.seen(place));
            }
            from = format!("&offset={}", header(&response, "stream-next-offset")?);
        }
        endless(&place)
    }

    /// Follows a stream with a filter across an append, and reconnects at any event.
    pub(super) async fn follow(&mut self, name: &str) -> Result<(), Violation> {
        let run = self.runs[name].clone();
        let (filter, (_, from)) = (self.some_filter(run.is_json), self.some_cut(&run));
        let path = format!("{BUCKET}/{name}?format=records&live=sse&offset={from}{}", filter.query());
        let (mut found, mut last_id, mut live) = (Vec::new(), None, None::<Box<Live>>);
        let (mut is_appended, mut end) = (false, Instant::now() + self.caller.shared.options.outage_max());
        while Instant::now() < end {
            let Some(open) = &mut live else {
                live = self.open(&path, last_id.as_deref()).await?;
                continue;
            };
            if !std::mem::replace(&mut is_appended, true) {
                self.append_some(name).await?;
                end = Instant::now() + self.caller.shared.options.outage_max();
            }
            match open.next().await {
                Next::Event(event) => {
                    if event.kind == "data" {
                        found.extend(entries(&event.data)?);
                    } else if event.next_offset() == Some(&self.runs[name].tail) {
                        let question = Question { filter, from: Bound::Offset(from), until: Bound::Open };
                        return compare(&self.runs[name].answer(&question), &found).map_err(|found| found.seen(path));
                    }
                    last_id = event.id.or(last_id);
                    live = live.filter(|_| self.random.random_ratio(4, 5));
                }
                Next::Silent => {}
                Next::Ended => live = None,
            }
        }
        fail(ViolationKind::Stale, format!("{path} never reaches the tail"))
    }

    /// Connects at any gateway. `None` after a temporary failure.
    async fn open(&mut self, path: &str, last_id: Option<&str>) -> Result<Option<Box<Live>>, Violation> {
        match Live::open(self.caller.shared.client(self.random.random_range(0..6)), path, last_id).await {
            Opened::Live(live) => Ok(Some(live)),
            Opened::Refused(status, body) => fail(ViolationKind::Unexpected, format!("{path}: {status} {body}")),
            Opened::Failed => {
                sleep(PAUSE * 10).await;
                Ok(None)
            }
        }
    }

    fn maybe_filter(&mut self, run: &Run) -> Filter {
        if self.random.random() { self.some_scan_filter(run.is_json) } else { Filter::None }
    }

    fn some_bound(&mut self, run: &Run) -> Bound {
        match self.random.random_range(0..4) {
            0 => Bound::Open,
            1 | 2 if run.has_ordered_times() => self.some_time(run),
            _ => Bound::Offset(self.some_cut(run).1),
        }
    }

    /// The time of a record, or the millisecond after it.
    pub(super) fn some_time(&mut self, run: &Run) -> Bound {
        match run.entries.is_empty() {
            true => Bound::Open,
            false => Bound::Time(self.pick(&run.entries).time + self.pick(&[0, 1])),
        }
    }
}

/// A bound in a URL, with the names that it has as an offset and as a time.
pub(super) fn parameter(bound: &Bound, of_offset: &str, of_time: &str) -> String {
    match bound {
        Bound::Open => String::new(),
        Bound::Offset(offset) => format!("&{of_offset}={offset}"),
        Bound::Time(time) => format!("&{of_time}={time}"),
    }
}

pub(super) fn at_most<T>(count: usize, page: Vec<T>) -> Result<Vec<T>, Violation> {
    match page.len() <= count {
        true => Ok(page),
        false => fail(ViolationKind::Unexpected, format!("a page has {} results instead of {count}", page.len())),
    }
}
