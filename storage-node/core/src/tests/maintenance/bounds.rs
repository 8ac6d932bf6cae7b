//! Commands and pages of lists among many streams. `apply_checked` and `page_checked` fail above their bounds.

use std::sync::Arc;

use ursula_common::verb::ListOrder;
use ursula_common::{Attributes, Condition};

use super::*;
use crate::tests::find::{all_pages, all_stored, recent};
use crate::tests::replica::{ModelTables, flushed};
use crate::{ChangedQuery, Command, FindQuery, State};

const STREAMS: usize = 1000;

fn apply(state: &mut State, at: u64, op: Op) -> Answer {
    state.apply_checked(Command { at: Millis(at), origin: None, op }, &mut Vec::new()).expect("applied")
}

fn run(name: &str, user: &str) -> Op {
    let attributes = Attributes::from_stored(&format!(r#"{{"status":"done","user":"{user}"}}"#)).ok();
    Op::Create(Create { attributes, lifetime: Lifetime::Ttl(100), ..create(name) })
}

/// Two runs of one user, and then many of another. All are in memory.
fn many() -> State {
    let mut state = State::new(GROUP, 1).with_tables(Arc::new(ModelTables::default()), usize::MAX);
    apply(&mut state, 0, Op::Maintenance(4));
    apply(&mut state, 0, run("zoe/1", "zoe"));
    apply(&mut state, 0, run("zoe/2", "zoe"));
    for number in 0..STREAMS {
        apply(&mut state, 1, run(&format!("bob/{number}"), "bob"));
    }
    state
}

fn delete_many(state: &mut State) {
    for number in 0..STREAMS {
        apply(state, 2, delete(&format!("bob/{number}")));
    }
}

fn query(prefix: &str, condition: Option<&str>, order: ListOrder) -> FindQuery {
    let conditions = condition.iter().map(|text| Condition::parse(text).expect("a condition")).collect();
    FindQuery { conditions, order, ..recent(prefix, 10) }
}

#[test]
fn no_command_touches_all_streams() {
    let mut state = many();
    apply(&mut state, 2, Op::InstallBucket(step("default", 1, Some(50))));
    delete_many(&mut state);
    let ops = [
        collect("default", ClusterQuota::Bytes),
        Op::InstallBucket(step("default", 2, Some(60))),
        Op::EnableOffload,
        Op::ExemptInternalStreams,
        Op::Maintenance(4),
    ];
    for op in ops {
        assert!(matches!(apply(&mut state, 3, op), Answer::Done(Ok(_))));
    }
    apply(&mut state, 200_000, Op::Expire);
    assert_eq!(state.stream_count, STREAMS + 2 - 4);
}

#[test]
#[should_panic(expected = "a command touches few records")]
fn the_bound_finds_a_walk_over_all_streams() {
    let mut state = many();
    apply(&mut state, 2, collect("default", ClusterQuota::Bytes));
    state.counting.exempts_internal = false;
    apply(&mut state, 2, Op::ExemptInternalStreams);
}

#[test]
fn a_quota_does_not_wait_for_the_expiry_of_another_bucket() {
    let mut state = many();
    apply(&mut state, 2, Op::InstallBucket(step("other", 1, None)));
    assert!(matches!(apply(&mut state, 200_000, collect("other", ClusterQuota::Bytes)), Answer::Done(Ok(_))));
    assert_eq!(
        apply(&mut state, 200_000, collect("default", ClusterQuota::Bytes)),
        Answer::Done(Err(Error::Overloaded))
    );
}

#[test]
fn the_leader_can_load_all_streams_that_an_expiry_reads() {
    let mut state = flushed(&many());
    state.drop_cache();
    let mut keys = state.view().expiring_streams(Millis(200_000));
    keys.sort();
    apply(&mut state, 200_000, Op::Expire);
    assert!(state.streams.changed.iter().map(|(_, name, _)| name).eq(keys.iter().map(|key| &key.name)));
}

#[test]
fn the_runs_of_one_user_and_the_latest_ones_take_one_small_page() {
    let in_memory = many();
    for state in [flushed(&in_memory), in_memory] {
        let state = state.with_page_streams(40);
        let page = |query: &FindQuery| state.view().page_checked(|view| view.find(query, Millis(0))).expect("a list");
        assert_eq!(page(&recent("", 10)).entries.len(), 10);
        for order in [ListOrder::Name, ListOrder::Recent] {
            for (prefix, condition) in [("zoe/", Some("/status=done")), ("zo", None), ("", Some("/user=zoe"))] {
                let page = page(&query(prefix, condition, order));
                assert_eq!((page.entries.len(), page.next), (2, None), "{prefix} {condition:?} {order:?}");
            }
        }
    }
}

#[test]
fn pages_end_among_tombstones() {
    let mut in_memory = flushed(&many());
    delete_many(&mut in_memory);
    for state in [flushed(&in_memory), in_memory] {
        let by_name = query("", Some("/status=done"), ListOrder::Name);
        assert_eq!(all_pages(&state, recent("", 10)), ["zoe/2", "zoe/1"]);
        assert_eq!(all_pages(&state, by_name.clone()), ["zoe/1", "zoe/2"]);
        assert_eq!(all_stored(&state, &Part::prefix(""), &by_name), ["zoe/1", "zoe/2"]);
        let state = state.with_page_streams(20);
        let listed = state.view().page_checked(|view| view.list(&bucket("default"), "", "", 10, Millis(0)));
        assert!(listed.expect("a list").next.is_some());
        let changed = ChangedQuery {
            selection: by_name.selection,
            since: Millis(0),
            from: String::new(),
            sieve: Default::default(),
        };
        assert!(state.view().page_checked(|view| view.changed(&changed, Millis(0))).expect("a list").next.is_some());
    }
}

#[test]
fn a_page_that_ends_among_other_streams_does_not_name_them() {
    let state = flushed(&many()).with_page_streams(1);
    let page = state.view().find(&recent("zo", 10), Millis(0)).expect("a list");
    assert_eq!(page.next.expect("it has ended early").name, "");
}
