//! Compares the last events, filtered reads, searches and lists with a full scan, while streams grow, fork and are trimmed. The
//! budget of a scan is so small that most calls need many requests.

use std::time::{Duration, SystemTime};

use ursula_client::{Filter, LastOptions, List, Search};

use super::*;

const ROUNDS: u32 = 25;
const WORDS: [&str; 4] = ["bear", "Bear", "wolf", "Über"];

#[test]
#[ignore = "slow"]
fn finding_returns_what_a_full_scan_has() {
    let folder = TempDir::new().expect("a folder");
    let config = folder.path().join("config.toml");
    std::fs::write(&config, "[gateway]\nscan_bytes_max = 200\n").expect("a file");
    let server = Server::dev_with(&["--config", config.to_str().expect("a path of text")]);
    block(async {
        // These seeds compute instead of waiting, so a third of them runs.
        for seed in seeds().step_by(3) {
            let (client, prefix) = (client(&server.base_url), format!("{seed}/"));
            let streams = Streams { random: seed, client, prefix, names: Vec::new(), tags: Vec::new() };
            let result = tokio::spawn(timeout(PATIENCE, streams.run())).await;
            assert!(matches!(result, Ok(Ok(()))), "URSULA_SEED={seed} fails or hangs");
        }
    });
}

/// A filter, and the same decision in the client.
struct Choice {
    filter: Filter,
    matches: Box<dyn Fn(&Value) -> bool + Send + Sync>,
}

impl Choice {
    fn of(&self, events: &[Event], is_within: impl Fn(&Event) -> bool) -> Vec<Event> {
        let is_wanted = |event: &&Event| is_within(event) && (self.matches)(&event.json().expect("a message"));
        events.iter().filter(is_wanted).cloned().collect()
    }
}

/// What two reads must agree on.
fn facts(events: &[Event]) -> Vec<(&str, &Offset, &Offset, Option<SystemTime>, &EventData)> {
    events.iter().map(|event| (&*event.stream, &event.offset, &event.next, event.time, &event.data)).collect()
}

struct Streams {
    random: u64,
    client: Client,
    prefix: String,
    names: Vec<String>,
    /// The attribute `tag` of each stream.
    tags: Vec<Option<usize>>,
}

impl Streams {
    fn below(&mut self, end: usize) -> usize {
        below(&mut self.random, end)
    }

    async fn run(mut self) {
        for _ in 0..ROUNDS {
            self.change().await;
            let index = self.below(self.names.len());
            let stream = self.client.stream(&self.names[index]);
            let all = scan(&stream).await;
            match self.below(6) {
                0 | 1 => self.check_last(&stream, &all).await,
                2 | 3 => self.check_read(&stream, &all).await,
                4 => self.check_search(&all).await,
                _ => self.check_lists().await,
            }
        }
    }

    async fn change(&mut self) {
        let folder = ["", "a/", "b/"][self.below(3)];
        let new_name = format!("{}{folder}{}", self.prefix, self.names.len());
        if self.names.is_empty() {
            self.client.stream(&new_name).create(&json_settings()).await.expect("a stream");
            return self.add(new_name);
        }
        let index = self.below(self.names.len());
        let stream = self.client.stream(&self.names[index]);
        let all = scan(&stream).await;
        match (self.below(10), self.event(&all)) {
            (0 | 1, Some(event)) => {
                stream.fork(&new_name, &event.next).await.expect("a fork");
                self.add(new_name);
            }
            (2, Some(event)) => drop(stream.trim(&event.offset).await.expect("it is trimmed")),
            (3, _) => {
                self.tags[index] = self.below(3).checked_sub(1);
                stream.update_attributes(&json!({ "tag": self.tags[index] })).await.expect("they are changed");
            }
            _ => {
                for _ in 0..=self.below(4) {
                    let count = 1 + self.below(8);
                    let message = |_| json!({ "n": self.below(20), "word": WORDS[self.below(WORDS.len())] });
                    let messages: Vec<Value> = (0..count).map(message).collect();
                    stream.append_many(messages).await.expect("they are stored");
                }
            }
        }
    }

    fn add(&mut self, name: String) {
        self.names.push(name);
        self.tags.push(None);
    }

    /// Any of these events, or sometimes none.
    fn event(&mut self, all: &[Event]) -> Option<Event> {
        all.get(self.below(all.len() + all.len() / 3 + 1)).cloned()
    }

    fn choice(&mut self, may_be_empty: bool) -> Choice {
        let (all, n) = (Filter::default(), self.below(21) as u64);
        let choice = |filter, matches: fn(u64, &str, u64) -> bool| {
            let number = |message: &Value| message["n"].as_u64().expect("a number");
            let matches = move |message: &Value| matches(number(message), message["word"].as_str().expect("a word"), n);
            Choice { filter, matches: Box::new(matches) }
        };
        match self.below(if may_be_empty { 7 } else { 5 }) {
            0 => choice(all.equals("/n", n), |found, _, n| found == n),
            1 => choice(all.condition(format!("/n>{n}")), |found, _, n| found > n),
            2 => choice(all.contains("Bear"), |_, word, _| word == "Bear"),
            3 => choice(all.contains("üB").ignore_case(true), |_, word, _| word == "Über"),
            4 => choice(all.condition(format!("/n<={n}")).contains("ear"), |found, word, n| {
                found <= n && word.ends_with("ear")
            }),
            _ => choice(all, |_, _, _| true),
        }
    }

    async fn check_last(&mut self, stream: &Stream, all: &[Event]) {
        let (choice, count) = (self.choice(true), 1 + self.below(30));
        let options = LastOptions::default().matching(choice.filter.clone());
        let (mut options, mut expected) = match (self.event(all), self.below(2)) {
            (Some(end), 0) => (options.before(&end.offset), choice.of(all, |event| event.offset < end.offset)),
            (Some(end), _) => {
                (options.before(end.time.expect("a time")), choice.of(all, |event| event.time < end.time))
            }
            (None, _) => (options, choice.of(all, |_| true)),
        };
        let is_trimmed = stream.info().await.expect("a stream").earliest_offset.is_some();
        loop {
            let page = stream.last_with(count as u64, &options).await.expect("events").events;
            assert_eq!(facts(&page), facts(&expected.split_off(expected.len().saturating_sub(count))), "{options:?}");
            let Some(oldest) = page.first() else { return };
            assert_eq!(oldest.after_trim, is_trimmed && page.len() < count, "{options:?}");
            options = options.before(&oldest.offset);
        }
    }

    async fn check_read(&mut self, stream: &Stream, all: &[Event]) {
        let (choice, first, end) = (self.choice(false), self.event(all), self.event(all));
        let time = |event: &Event| event.time.expect("a time");
        let (mut events, mut expected) = match (&first, self.below(2)) {
            (Some(first), 0) => (stream.read(&first.offset), choice.of(all, |event| event.offset >= first.offset)),
            (Some(first), _) => (stream.read(time(first)), choice.of(all, |event| event.time >= first.time)),
            (None, _) => (stream.read(Position::Start), choice.of(all, |_| true)),
        };
        if let Some(end) = &end {
            let is_offset = self.below(2) == 0;
            events = events.to(if is_offset { Position::from(&end.offset) } else { time(end).into() });
            expected.retain(|event| if is_offset { event.offset < end.offset } else { event.time <= end.time });
        }
        if self.below(3) == 0 {
            let limit = self.below(6);
            events = events.limit(limit as u64);
            expected.truncate(limit);
        }
        let found = events.matching(choice.filter.clone()).into_vec().await.expect("events");
        assert_eq!(facts(&found), facts(&expected), "{:?} from {first:?} to {end:?}", choice.filter);
        if let (None, Some(found), Some(earliest)) = (first, found.first(), all.first()) {
            assert_eq!(found.after_trim, earliest.after_trim);
        }
    }

    async fn check_search(&mut self, some: &[Event]) {
        let (choice, last) = (self.choice(false), self.below(4));
        let mut search = Search::new(&self.prefix, choice.filter.clone());
        let at = self.event(some).and_then(|event| event.time).unwrap_or(SystemTime::UNIX_EPOCH);
        let until = self.event(some).and_then(|event| event.time).map(|until| until.max(at + Duration::from_millis(1)));
        search = until.into_iter().fold(search.at(at), Search::until);
        search = if last > 0 { search.last(last as u64) } else { search };
        let mut expected = Vec::new();
        for name in self.listed(List::prefix(&self.prefix).recent()).await {
            let is_within = |event: &Event| event.time >= Some(at) && (until.is_none() || event.time < until);
            let matches = choice.of(&scan(&self.client.stream(&name)).await, is_within);
            expected.extend(if last > 0 { matches.into_iter().rev().take(last).collect() } else { matches });
        }
        let found = self.client.search(search.clone()).into_vec().await.expect("matches");
        assert_eq!(facts(&found), facts(&expected), "{search:?}");
        let limit = self.below(10);
        expected.truncate(limit);
        let found = self.client.search(search.clone().limit(limit as u64)).into_vec().await.expect("matches");
        assert_eq!(facts(&found), facts(&expected), "{search:?} up to {limit}");
    }

    async fn check_lists(&mut self) {
        let (all, tag, limit) = (List::prefix(&self.prefix), self.below(2), self.below(4));
        let mut names = self.names.clone();
        names.sort();
        assert_eq!(self.listed(all.clone()).await, names);

        let recent = self.listed(all.clone().recent()).await;
        let mut times = Vec::new();
        for name in &recent {
            times.push(self.client.stream(name).info().await.expect("a stream").appended_at);
        }
        assert!(times.is_sorted_by(|newer, older| newer >= older), "{recent:?} {times:?}");
        assert!(recent.len() == names.len() && names.iter().all(|name| recent.contains(name)), "{recent:?}");
        let has_tag = |name: &&String| self.names.iter().zip(&self.tags).any(|known| known == (*name, &Some(tag)));
        let tagged: Vec<String> = recent.iter().filter(has_tag).take(limit).cloned().collect();
        let list = all.clone().recent().matching(Filter::default().equals("/tag", tag)).limit(limit as u64);
        assert_eq!(self.listed(list).await, tagged);

        let folder = self.client.folders(all).await.expect("a folder");
        let top = |name: &String| name.split_inclusive('/').take(2).collect::<String>();
        let mut entries: Vec<String> = names.iter().map(top).collect();
        entries.dedup();
        let streams = folder.streams.into_iter().map(|stream| stream.name);
        assert_eq!(streams.chain(folder.folders).collect::<Vec<_>>(), entries);
    }

    async fn listed(&self, list: List) -> Vec<String> {
        let streams = self.client.streams(list).into_vec().await.expect("streams");
        streams.into_iter().map(|stream| stream.name).collect()
    }
}

async fn scan(stream: &Stream) -> Vec<Event> {
    stream.read(Position::Start).into_vec().await.expect("events")
}
