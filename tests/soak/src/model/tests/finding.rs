//! The model of the last messages, filters, searches and lists.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::*;

fn entry(index: u64, kind: &str) -> Entry {
    let data = json!({"n": index, "kind": kind, "text": "Zürich"});
    Entry { offset: index.to_string(), next: (index + 1).to_string(), time: 100 + index / 2, data }
}

fn run() -> Run {
    let entries: Vec<Entry> = (0..).zip(["tool", "token", "tool", "tool"]).map(|(n, kind)| entry(n, kind)).collect();
    let written = entries.iter().map(|entry| entry.data.clone()).collect();
    Run { is_json: true, written, trimmed: 0, attributes: json!({"user": "a"}), entries, tail: "4".to_owned() }
}

fn hit<T>(stream: &str, maybe_repeated: bool, value: T) -> Hit<T> {
    Hit { stream: stream.to_owned(), maybe_repeated, value }
}

#[test]
fn a_scan_lacks_only_trimmed_messages() {
    let scan =
        |trimmed, from, to| kind(Run { trimmed, ..run() }.scanned(run().entries[from..to].to_vec(), String::new()));
    assert_eq!([scan(0, 0, 4), scan(2, 1, 4), scan(2, 2, 4)], [None; 3]);
    assert_eq!([scan(0, 1, 4), scan(2, 3, 4), scan(0, 0, 3)], [Some(Lost); 3]);
}

#[test]
fn ranges_are_half_open_and_filters_select() {
    let ask = |filter, from, until| -> Vec<String> {
        run().answer(&Question { filter, from, until }).into_iter().map(|entry| entry.offset).collect()
    };
    assert_eq!(ask(Filter::Tools, Bound::Open, Bound::Offset("3".to_owned())), ["0", "2"]);
    assert_eq!(ask(Filter::TextInAnyCase("ZÜ"), Bound::Time(101), Bound::Open), ["2", "3"]);
    assert_eq!(ask(Filter::None, Bound::Open, Bound::Time(101)), ["0", "1"]);
    assert!(ask(Filter::Text("ZÜ"), Bound::Open, Bound::Open).is_empty());
}

#[test]
fn a_search_has_each_match_once_unless_it_is_marked() {
    let (runs, all) = (Runs::from([("a".to_owned(), run())]), run().entries);
    let question = Question { filter: Filter::Tools, from: Bound::Open, until: Bound::Open };
    let check = |last, lines: &[(&str, bool, usize)]| {
        let hits = lines.iter().map(|(stream, marked, index)| hit(stream, *marked, all[*index].clone()));
        kind(check_search(&runs, &question, last, hits.collect()))
    };
    assert_eq!(check(Some(2), &[("a", false, 3), ("a", false, 2), ("a", true, 3)]), None);
    assert_eq!(check(Some(1), &[("a", true, 3)]), None);
    assert_eq!(check(Some(1), &[("a", false, 3), ("a", false, 3)]), Some(Twice));
    assert_eq!(check(Some(1), &[("a", false, 3), ("b", false, 3)]), Some(Invented));
    assert_eq!(check(None, &[("a", false, 0), ("a", false, 3)]), Some(Lost));
    assert_eq!(check(None, &[("a", false, 0), ("a", false, 3), ("a", false, 2)]), Some(Reordered));
}

#[test]
fn a_list_has_each_stream_in_its_order_with_its_details() {
    let runs = Runs::from(["a", "b"].map(|name| (name.to_owned(), run())));
    let details = |time: &str| json!({"appended_at": time, "tail": "4", "attributes": {"user": "a"}});
    let check = |hits: Vec<Hit<Value>>| kind(check_list(&runs, &BTreeSet::from(["a".to_owned()]), true, hits));
    assert_eq!(check(vec![hit("b", false, details("2")), hit("a", true, details("3"))]), None);
    assert_eq!(check(vec![hit("b", false, details("2"))]), Some(Lost));
    assert_eq!(check(vec![hit("b", false, details("2")), hit("a", false, details("3"))]), Some(Reordered));
    assert_eq!(check(vec![hit("a", false, details("2")), hit("b", true, details("3"))]), Some(Unexpected));
    assert_eq!(check(vec![hit("a", false, details("2")), hit("b", false, json!({"tail": "4"}))]), Some(Stale));
}
