//! Queries: lists and counts.

use ursula_common::limits::SEARCHED_STREAMS_MAX;
use ursula_common::selection::Part;
use ursula_common::verb::{Create, Lifetime};
use ursula_common::{Error, GroupId, Millis, Selection};

use super::world::*;
use crate::{ChangedQuery, Command, State};

#[test]
fn a_listing_is_ordered_and_comes_in_pages() {
    let mut world = World::new();
    for name in ["a/2", "a/1", "a/10", "c", "aa", "a/3", "a-gone"] {
        world.run(create(name)).expect("created");
    }
    world.run(Create { lifetime: Lifetime::Ttl(1), ..create("a/over") }).expect("created");
    world.run(delete("a-gone")).expect("deleted");
    world.pass(1.0);
    let list = |prefix, after, limit| {
        let names = world.state(GroupId(1)).view().list(&bucket("default"), prefix, after, limit, world.now);
        names.expect("listed").streams.into_iter().map(|(name, _)| name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(list("", "", 100), ["a/1", "a/10", "a/2", "a/3", "aa", "c"]);
    assert_eq!(list("a/", "", 2), ["a/1", "a/10"]);
    assert_eq!(list("a/", "a/10", 2), ["a/2", "a/3"]);
    assert_eq!(list("a/1", "a/1", 2), ["a/10"], "what came last does not come again");
    assert_eq!(list("a/", "a/3", 2), [""; 0]);
    assert_eq!(list("a/", "b", 2), [""; 0]);
    assert_eq!(list("aa", "a/", 2), ["aa"]);
    assert_eq!(list("z", "", 2), [""; 0]);
    assert_eq!(list("", "", 0), [""; 0]);
    let unknown = world.state(GroupId(1)).view().list(&bucket("unknown"), "", "", 1, world.now);
    assert_eq!(unknown, Err(Error::BucketNotFound));
}

#[test]
fn counts_hidden_streams_but_does_not_list_them() {
    let mut world = World::new();
    world.run(create("a")).expect("created");
    world.run(fork("b", "a")).expect("forked");
    world.run(delete("a")).expect("deleted");
    let list = world.state(GroupId(1)).view().list(&bucket("default"), "", "", 9, world.now).expect("listed").streams;
    assert!(list.is_empty());
    let stats = world.state(GroupId(1)).stats();
    assert_eq!((stats.streams, stats.buckets, stats.sagas, stats.sessions), (1, 1, 0, 0));
}

/// The changed streams from a name on, and the name after which the search continues.
fn changed(state: &State, parts: &[Part], since: Millis, from: &str) -> (Vec<String>, Option<String>) {
    let selection = Selection::new(bucket("default"), parts.to_vec());
    let found = state
        .view()
        .changed(&ChangedQuery { selection, since, from: from.to_owned(), sieve: Default::default() }, state.now())
        .expect("a bucket");
    (found.streams.iter().map(|(name, _)| name.to_string()).collect(), found.next)
}

#[test]
fn finds_selected_streams_that_changed() {
    let mut world = World::new();
    for name in ["a/1", "a/2", "a/3", "c", "d", "e"] {
        world.run(create(name)).expect("created");
    }
    world.pass(1.0);
    let since = world.now;
    world.run(append("a/2", "new")).expect("appended");
    world.run(close("d")).expect("closed");
    world.run(create("a/4")).expect("created");
    world.run(upload("a/2", 1, "state")).expect("uploaded");
    world.run(delete("e")).expect("deleted");
    let state = world.state(GroupId(1));
    let all = [Part::prefix("")];
    assert_eq!(changed(state, &all, since, ""), (vec!["a/2".into(), "a/4".into(), "d".into()], None));
    assert_eq!(changed(state, &all, since, "a/2").0, ["a/2", "a/4", "d"], "from this name on");
    assert_eq!(changed(state, &all, since, "a/20").0, ["a/4", "d"]);
    assert_eq!(changed(state, &all, Millis(0), "b").0, ["c", "d"]);
    let some = [Part::prefix("a/"), Part::name("d"), Part::name("missing")];
    assert_eq!(changed(state, &some, since, "").0, ["a/2", "a/4", "d"]);
    assert_eq!(changed(state, &some, since, "b").0, ["d"]);
    assert_eq!(changed(state, &[Part::name("a")], Millis(0), "").0, [""; 0]);
    assert_eq!(changed(state, &all, Millis(since.0 + 1), "").0, [""; 0]);
    let unknown = Selection::new(bucket("unknown"), all.to_vec());
    assert_eq!(
        state.view().changed(
            &ChangedQuery { selection: unknown, since, from: String::new(), sieve: Default::default() },
            since
        ),
        Err(Error::BucketNotFound)
    );
}

#[test]
fn a_search_looks_at_a_limited_number_of_streams() {
    let mut state = State::new(GroupId(1), 2);
    let mut apply = |at, op| state.apply(Command { at, origin: None, op }, &mut Vec::new()).expect("applied");
    for number in 0..SEARCHED_STREAMS_MAX + 10 {
        apply(START, create(&format!("a/{number:05}")).op());
    }
    let since = Millis(START.0 + 1);
    apply(since, append("a/10005", "new").op());
    let all = [Part::prefix("a/")];
    let (found, last) = changed(&state, &all, since, "");
    assert_eq!(found, [""; 0]);
    assert!(("a/09700".."a/10000").contains(&&*last.expect("the page has ended early")));
    assert_eq!(changed(&state, &all, since, "a/10000"), (vec!["a/10005".to_owned()], None));
    let (found, next) = changed(&state, &all, Millis(0), "");
    assert_eq!((found.len(), next.as_deref()), (1000, Some("a/00999")), "a page of names");
}
