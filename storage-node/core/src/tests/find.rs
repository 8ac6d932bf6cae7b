//! Attributes and lists with details: a random walk beside a model that sorts all streams for each question.

use std::collections::BTreeMap;
use std::sync::Arc;

use ursula_common::selection::Part;
use ursula_common::verb::{Create, ListOrder, Op, PatchAttributes, Reply, Sieve};
use ursula_common::{AttributePatch, Attributes, Condition, Error, GroupId, Millis, Selection, Stamp};

use super::dice::{Dice, run_walks};
use super::replica::{ModelTables, Replica};
use super::world::{World, append, bucket, close, create, fork, home, key, stored_query};
use crate::{Answer, ChangedQuery, Command, FindQuery, State, StoredQuery};

#[derive(Default)]
struct Stream {
    created: u64,
    appended: u64,
    colour: Option<u64>,
    is_closed: bool,
}

struct Walk {
    state: State,
    replica: Replica,
    dice: Dice,
    now: u64,
    /// Counts creations and appends.
    changes: u64,
    streams: BTreeMap<String, Stream>,
    /// An earlier stamp of the state, and the count at that moment.
    mark: (Stamp, u64),
}

impl Walk {
    fn apply(&mut self, op: Op) -> Result<Reply, Error> {
        // The clock of a new leader can be behind.
        self.now = self.now + self.dice.below(3) - 1;
        let (command, mut effects) = (Command { at: Millis(self.now), origin: None, op }, Vec::new());
        let answer = self.state.apply(command.clone(), &mut effects).expect("applied");
        self.replica.follow(command, &self.state, (&answer, &effects));
        let Answer::Done(outcome) = answer else { panic!("no saga") };
        outcome
    }

    /// `-` and `0` are the neighbours of `/` in the order of names.
    fn text(&mut self, length: u64) -> String {
        (0..length).map(|_| ["a", "b", "a/b", "-", "0"][self.dice.below(5) as usize]).collect()
    }

    fn change(&mut self) {
        let length = 1 + self.dice.below(3);
        let (name, colour) = (self.text(length), self.dice.chance(70).then(|| self.dice.below(3)));
        let patch = format!(r#"{{"colour":{}}}"#, colour.map_or("null", value));
        let patch = AttributePatch::parse(patch.as_bytes()).expect("a patch");
        let Some(known) = self.streams.get(&name) else {
            let attributes = Attributes::default().patched(&patch).ok();
            self.apply(Op::Create(Create { attributes, ..create(&name) })).expect("created");
            self.changes += 1;
            self.streams
                .insert(name, Stream { created: self.changes, appended: self.changes, colour, is_closed: false });
            return;
        };
        let stored = known.colour.map_or("{}".to_owned(), |colour| format!(r#"{{"colour":{}}}"#, value(colour)));
        let (tag, is_closed) = (Attributes::from_stored(&stored).expect("attributes").tag(), known.is_closed);
        let patch = |expected_tag| Op::PatchAttributes(PatchAttributes { key: key(&name), patch, expected_tag });
        let mut stream = self.streams.remove(&name).expect("known");
        match self.dice.below(10) {
            0..3 => return drop(self.apply(Op::Delete(key(&name))).expect("deleted")),
            3 => assert_eq!(self.apply(patch(Some(!tag))), Err(Error::AttributesMismatch)),
            4 | 5 => {
                let expected = self.dice.chance(50).then_some(tag);
                self.apply(patch(expected)).expect("patched");
                stream.colour = colour;
            }
            6 => stream.is_closed = self.apply(Op::Append(close(&name))).is_ok(),
            _ => {
                assert_eq!(self.apply(Op::Append(append(&name, "four"))).is_err(), is_closed);
                self.changes += 1;
                stream.appended = if is_closed { stream.appended } else { self.changes };
            }
        }
        self.streams.insert(name, stream);
    }

    fn compare_a_list(&mut self) {
        let length = self.dice.below(2);
        let prefix = self.text(length);
        let parts = match self.dice.chance(60) {
            true => vec![Part::prefix(&prefix)],
            false => [true, false, false].map(|is_name| Part { text: prefix.clone() + &self.text(1), is_name }).into(),
        };
        let colour = self.dice.chance(50).then(|| self.dice.below(3));
        let orders =
            [ListOrder::Name, ListOrder::Recent, ListOrder::Folders(prefix.len()), ListOrder::MovedSince(self.mark.0)];
        let query = FindQuery {
            selection: Selection::new(bucket("default"), parts),
            conditions: colour
                .iter()
                .map(|colour| Condition::parse(&format!("/colour={colour}")).expect("valid"))
                .collect(),
            order: orders[self.dice.below(4) as usize],
            after: None,
            since: Millis(if self.dice.chance(30) { self.now - self.dice.below(20) } else { 0 }),
            limit: 1 + self.dice.below(12) as usize,
        };
        let matches = |stream: &Stream| colour.is_none() || stream.colour == colour;
        let mut expected: Vec<_> =
            self.streams.iter().filter(|(name, stream)| query.selection.contains(name) && matches(stream)).collect();
        match query.order {
            ListOrder::Recent => {
                expected.retain(|(name, _)| {
                    self.state.stream(&key(name)).is_some_and(|it| it.appended.time() >= query.since)
                });
                expected.sort_by_key(|(_, stream)| std::cmp::Reverse(stream.appended));
            }
            ListOrder::MovedSince(_) => {
                expected.retain(|(_, it)| it.created <= self.mark.1 && it.appended > self.mark.1)
            }
            ListOrder::Name | ListOrder::Folders(_) => {}
        }
        let shown = |name: &str| match name[prefix.len()..].find('/') {
            Some(at) if matches!(query.order, ListOrder::Folders(_)) => name[..=prefix.len() + at].to_owned(),
            _ => name.to_owned(),
        };
        let mut expected: Vec<String> = expected.into_iter().map(|(name, _)| shown(name)).collect();
        expected.dedup();
        assert_eq!(all_pages(&self.state, query.clone()), expected, "{query:?}");
        let copy = self.replica.state.for_lists();
        let view = copy.view();
        assert_eq!(all_pages(&view, query.clone()), expected, "with tables: {query:?}");
        if let (ListOrder::Name, [part]) = (query.order, query.selection.parts()) {
            assert_eq!(all_stored(&copy, part, &query), expected, "stored: {query:?}");
        }
        let sieve = self.dice.pick(&[Sieve::All, Sieve::Open, Sieve::Large(1), Sieve::Large(8)]);
        let changed = ChangedQuery { selection: query.selection, since: query.since, from: self.text(length), sieve };
        assert_eq!(view.changed(&changed, Millis(0)), self.state.view().changed(&changed, Millis(0)), "{changed:?}");
    }
}

/// Colours are written in several ways. The last has more terms than the index takes.
fn value(colour: u64) -> &'static str {
    ["0.0", r#"["1",7]"#, "[5,6,7,2]"][colour as usize]
}

pub(super) fn all_pages(state: &State, mut query: FindQuery) -> Vec<String> {
    let state = state.for_lists().with_page_streams(2 * query.limit);
    let mut names = Vec::new();
    loop {
        let part = state.view().page_checked(|view| view.find(&query, Millis(0))).expect("a list");
        assert!(part.entries.len() <= query.limit && (part.next.is_none() || part.next != query.after));
        assert!(part.entries.iter().all(|entry| entry.info.is_none() == entry.position.name.ends_with('/')));
        names.extend(part.entries.into_iter().map(|entry| entry.position.name));
        query.after = part.next;
        if query.after.is_none() {
            return names;
        }
    }
}

/// What an erasure finds.
pub(super) fn all_stored(state: &State, part: &Part, find: &FindQuery) -> Vec<String> {
    let state = state.for_lists().with_page_streams(2 * find.limit);
    let mut query =
        StoredQuery { conditions: find.conditions.clone(), limit: find.limit, ..stored_query(part.clone(), false) };
    let mut names = Vec::new();
    loop {
        let page = state.view().page_checked(|view| view.list_stored(&query, Millis(0))).expect("a list");
        names.extend(page.streams.into_iter().map(|stream| stream.name.to_string()));
        let Some(next) = page.next else { return names };
        query.after = next;
    }
}

/// The first page of the latest streams with a prefix.
pub(super) fn recent(prefix: &str, limit: usize) -> FindQuery {
    let selection = Selection::new(bucket("default"), vec![Part::prefix(prefix)]);
    FindQuery { selection, conditions: Vec::new(), order: ListOrder::Recent, after: None, since: Millis(0), limit }
}

#[test]
#[ignore = "slow"]
fn lists_match_the_model() {
    run_walks(10_000, |seed| {
        let (state, streams) = (State::new(GroupId(1), 1), BTreeMap::new());
        let mut walk = Walk {
            state,
            replica: Replica::new(GroupId(1), 1, seed),
            dice: Dice(seed),
            now: 10_000,
            changes: 0,
            streams,
            mark: (Stamp(0), 0),
        };
        for step in 0..1000 {
            walk.change();
            walk.compare_a_list();
            if step % 50 == 0 {
                walk.state.view().check();
                walk.state = State::decode(walk.state.view().encode().into()).expect("a checkpoint");
                walk.mark = (walk.state.last_stamp, walk.changes);
            }
        }
    });
}

#[test]
fn streams_with_equal_stamps_are_listed_by_name() {
    let (mut state, mut earlier) = (State::new(GroupId(1), 1), State::new(GroupId(1), 1));
    let names: Vec<String> = (10..50).map(|number| number.to_string()).collect();
    for name in &names {
        earlier
            .apply(Command { at: Millis(5), origin: None, op: Op::Create(create(name)) }, &mut Vec::new())
            .expect("applied");
        let mut stream = earlier.stream(&key(name)).expect("created").into_owned();
        stream.appended = Stamp::at(Millis(5));
        state.insert_unchanged(&key(name), stream);
    }
    state.next_stream = earlier.next_stream;
    state
        .apply(Command { at: Millis(5), origin: None, op: Op::Append(append("31", "x")) }, &mut Vec::new())
        .expect("applied");
    state.view().check();
    let query = recent("", 3);
    assert_eq!(all_pages(&state, query), [&names[21..22], &names[..21], &names[22..]].concat());
}

#[test]
fn a_list_has_only_the_stamps_of_its_selection() {
    let mut state = State::new(GroupId(1), 1);
    let mut stamps_after = |at: u64, op: Op| {
        state.apply(Command { at: Millis(at), origin: None, op }, &mut Vec::new()).expect("applied");
        ["own/", "none/"].map(|prefix| {
            let query = recent(prefix, 1);
            state.view().find(&query, Millis(at)).expect("a list").last_stamp.time().0
        })
    };
    assert_eq!(stamps_after(5, Op::Create(create("own/1"))), [5, 0]);
    assert_eq!(stamps_after(6, Op::Create(create("other"))), [5, 0]);
    assert_eq!(stamps_after(7, Op::Append(append("own/1", "x"))), [7, 0]);
    assert_eq!(stamps_after(8, Op::Append(append("other", "x"))), [7, 0]);
}

#[test]
fn a_list_since_a_time_has_older_forks() {
    let mut world = World::new();
    for create in [create("a"), fork("a-fork", "a"), create("a-new")] {
        world.pass(1.0);
        world.run(create).expect("created");
    }
    let selection = Selection::new(bucket("default"), vec![Part::prefix("")]);
    let query = FindQuery {
        selection,
        conditions: Vec::new(),
        order: ListOrder::Recent,
        after: None,
        since: world.now,
        limit: 1,
    };
    let memory = world.state(GroupId(1));
    let stored =
        State::decode_onto(memory.view().encode().into(), Arc::new(ModelTables::default()), 0).expect("decoded");
    for state in [memory, &stored] {
        assert_eq!(all_pages(state, query.clone()), ["a-new", "a-fork"]);
    }
}

#[test]
fn a_deleted_source_is_found_by_its_attributes_once_the_rule_has_begun() {
    let mut world = World::new();
    let delete_source = |world: &mut World, name: &str| {
        let attributes = Attributes::from_stored(r#"{"user":"ada"}"#).ok();
        world.run(Create { attributes, ..create(name) }).expect("created");
        world.run(fork(&format!("{name}-fork"), name)).expect("forked");
        world.run(Op::Delete(key(name))).expect("deleted");
    };

    // After so many others, a scan reads only the streams that the index names.
    let names = (100..200).map(|number| number.to_string()).filter(|name| home(&key(name)) == GroupId(1));
    let [others @ .., before, later] = &names.collect::<Vec<_>>()[..] else { panic!("too few names") };
    others.iter().for_each(|name| drop(world.run(create(name)).expect("created")));

    delete_source(&mut world, before);
    assert_eq!(world.apply(GroupId(1), Op::BeginLevelFive, None), Answer::Done(Ok(Reply::Done)));
    delete_source(&mut world, later);

    let query = FindQuery { conditions: vec![Condition::parse("/user=ada").expect("valid")], ..recent("", 100) };
    let memory = world.state(GroupId(1));
    let stored =
        State::decode_onto(memory.view().encode().into(), Arc::new(ModelTables::default()), 0).expect("decoded");
    for state in [memory, &stored] {
        assert!(state.has_level_five());
        assert_eq!(all_stored(state, &Part::prefix(""), &query), [later.as_str()]);
        assert_eq!(all_pages(state, query.clone()), [""; 0]);
    }
}
