//! Pages that are scanned in several steps, compared with a plain filter over all their items.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use ursula_common::{Lineage, Millis, RecordEnd, work};

use super::*;

/// A page of numbers, and its items. Some records are much larger than a block.
fn page(kind: DataKind, random: &mut StdRng) -> (impl Fn() -> Items + use<>, Vec<Item>) {
    let (mut stored, mut records) = (String::new(), Vec::new());
    for time in 1..30 {
        for _ in 0..if random.random_ratio(1, 10) { 3000 } else { random.random_range(1..9) } {
            stored += &format!("{},", random.random_range(0..1_000_000));
        }
        records.push(RecordEnd { end: Offset(100 + stored.len() as u64), time: Millis(time) });
    }
    let items = move || Items::new(kind, Lineage::default(), Offset(100), stored.clone().into(), records.clone());
    let all = items().collect();
    (items, all)
}

fn selector(kind: DataKind, query: &str, direction: Direction, range: Range<Offset>) -> Selector {
    let (filter, deadline) = (Filter::parse(Some(query)).expect("a filter"), Instant::now() + Duration::from_secs(1));
    Selector { kind, filter, direction, room: Room::of_response(u64::MAX), range, work_max: usize::MAX, deadline }
}

#[tokio::test(start_paused = true)]
async fn steps_that_end_within_a_record_find_every_match_once() {
    let mut stopped = 0;
    for seed in 0..12 {
        let mut random = StdRng::seed_from_u64(seed);
        let (kind, query) = match seed % 3 {
            0 => (DataKind::Text, "contains=77"),
            _ => (DataKind::Json, "where=!=1&where=!=2&where=!=3&where=%3E500000&contains=7"),
        };
        let direction = if seed % 2 == 0 { Direction::Forward } else { Direction::Backward };
        let (items, all) = page(kind, &mut random);
        let first = random.random_range(0..all.len() / 2);
        let mut range = all[first].offset.at..all[all.len() - 1].next.at;
        let whole = selector(kind, query, direction, range.clone());
        let is_match = |item: &&Item| work::finish(whole.filter.matches(kind, &item.data, &mut Meter::default()));
        let mut expected: Vec<Item> = all[first..].iter().filter(is_match).cloned().collect();
        if direction == Direction::Backward {
            expected.reverse();
        }
        let mut found = Vec::new();
        while !range.is_empty() {
            let step = Selector { work_max: 1, ..selector(kind, query, direction, range.clone()) };
            let page = items().split_to((range.end.0 - 100) as usize);
            let Selected { items, position, work } = work::finish(step.select(page, None));
            assert!(work < 2 * CHECK_WORK, "seed {seed}: {work}");
            found.extend(items);
            let edge = if direction == Direction::Forward { &mut range.start } else { &mut range.end };
            assert_ne!(std::mem::replace(edge, position), position, "seed {seed}: no progress");
            stopped += usize::from(!range.is_empty());
        }
        assert!(!expected.is_empty() && found == expected, "seed {seed}");
    }
    assert!(stopped > 4, "only {stopped} steps have ended early");
}

#[tokio::test(start_paused = true)]
async fn the_deadline_ends_a_scan_within_a_record() {
    let stored = Bytes::from("1,".repeat(50_000));
    for direction in [Direction::Forward, Direction::Backward] {
        let range = Offset(0)..Offset(stored.len() as u64);
        let late =
            Selector { deadline: Instant::now(), ..selector(DataKind::Json, "where==2", direction, range.clone()) };
        let selected = work::finish(
            late.select(Items::new(DataKind::Json, Lineage::default(), range.start, stored.clone(), Vec::new()), None),
        );
        assert!(range.start < selected.position && selected.position < range.end, "{direction:?}");
    }
}
