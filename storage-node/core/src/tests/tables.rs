//! Streams in tables: what a core may decide, failures, and the bytes of entries. The random walks compare all results.

use std::io;
use std::sync::Arc;

use ursula_common::verb::{Append, Create, Lifetime, Op, PatchAttributes};
use ursula_common::{AttributePatch, Attributes, GroupId, Millis};

use super::replica::{ModelTables, entries, flushed};
use super::world::{append, by, create, delete, key};
use crate::{Command, Needs, State};

fn command(at: u64, op: Op) -> Command {
    Command { at: Millis(at), origin: None, op }
}

/// A state with these streams in tables, and none in memory.
fn stored(creates: impl IntoIterator<Item = Create>) -> State {
    let mut state = State::new(GroupId(1), 1).with_tables(Arc::new(ModelTables::default()), 1 << 20);
    for create in creates {
        state.apply(command(1000, Op::Create(create)), &mut Vec::new()).expect("applied");
    }
    let mut state = flushed(&state);
    state.drop_cache();
    state
}

#[test]
fn a_core_decides_ops_on_loaded_streams_and_on_new_names() {
    let mut state = stored([create("old"), Create { lifetime: Lifetime::Ttl(5), ..create("short") }]);
    let appends = |at| ["old", "short"].map(|name| command(at, Op::Append(append(name, "x"))));
    assert_eq!(state.needs(&[command(2000, Op::Create(create("a")))]), Needs::Nothing);
    assert_eq!(state.needs(&appends(2000)), Needs::Streams(vec![key("old"), key("short")]));
    assert_eq!(state.attempt(|state| state.info(&key("old"), Millis(0))), Err(vec![key("old")]));
    state.remember(state.loader().load(vec![key("old"), key("short")]).expect("loaded"));
    assert_eq!(state.needs(&appends(2000)), Needs::Nothing);
    assert_eq!(state.needs(&appends(6000)), Needs::Tables, "the companions of an expired stream end with it");
    assert_eq!(state.needs(&[command(2000, delete("old"))]), Needs::Tables);
}

#[test]
#[should_panic(expected = "a core has loaded the streams that it needs")]
fn a_stream_that_is_not_loaded_never_counts_as_absent() {
    let mut state = stored([create("old")]);
    state.forbid_reads();
    drop(state.view().info(&key("old"), Millis(0)));
}

#[test]
fn a_changed_stream_that_grows_counts_for_the_next_flush() {
    let mut state = stored([create("old")]);
    state.apply(command(2000, Op::Append(append("old", "x"))), &mut Vec::new()).expect("applied");
    let mut added_by = |op| {
        let before = state.memory().changed;
        state.apply(command(2000, op), &mut Vec::new()).expect("applied");
        state.memory().changed - before
    };
    let id = "p".repeat(200);
    let produce = |seq| Op::Append(Append { producer: by(&id, 0, seq), ..append("old", "x") });
    assert!(added_by(produce(0)) > id.len());
    assert_eq!(added_by(produce(1)), 0, "the producer is known");
    let patch = AttributePatch::parse(format!(r#"{{"note":"{}"}}"#, "x".repeat(3000)).as_bytes()).expect("a patch");
    assert!(added_by(Op::PatchAttributes(PatchAttributes { key: key("old"), patch, expected_tag: None })) > 3000);
}

#[test]
fn a_load_from_before_a_flush_is_not_cached() {
    let mut state = stored([create("old")]);
    let loaded = state.loader().load(vec![key("old")]).expect("loaded");
    state.apply(command(2000, Op::Append(append("old", "x"))), &mut Vec::new()).expect("applied");
    let mut state = flushed(&state);
    state.remember(loaded);
    assert_eq!(state.view().info(&key("old"), Millis(0)).map(|info| info.tail.0), Ok(1));
}

/// A state whose only stream is in a table that cannot be read.
fn unreadable() -> State {
    let mut state = stored([Create { lifetime: Lifetime::Ttl(5), ..create("old") }]);
    state.replace_tables(Arc::new(ModelTables { is_broken: true, ..entries(&state) }));
    state
}

#[test]
fn a_failed_read_fails_the_command() {
    let ops = [Op::Append(append("old", "x")), Op::Create(create("old")), delete("old"), Op::Expire, Op::EnableOffload];
    for op in ops {
        assert!(unreadable().apply(command(9000, op.clone()), &mut Vec::new()).is_err(), "{op:?}");
    }
}

#[test]
fn a_failed_read_fails_the_query() {
    let old = key("old");
    assert!(unreadable().read(|state| state.info(&old, Millis(0))).is_err());
    assert!(unreadable().read(|state| state.list(&old.bucket, "", "", 10, Millis(0))).is_err());
    assert!(unreadable().read(|state| state.encode_chunks().count()).is_err());
    assert!(unreadable().loader().load(vec![old]).is_err());
}

#[test]
fn a_failed_write_fails_the_spill() {
    let tables = ModelTables { is_broken: true, ..ModelTables::default() };
    let mut state = State::new(GroupId(1), 1).with_tables(Arc::new(tables), 0);
    state.apply(command(1000, Op::Create(create("new"))), &mut Vec::new()).expect("empty tables are not read");
    assert!(state.spill().is_err());
}

#[test]
fn a_failure_stays_with_the_state_and_its_later_clones() {
    let mut state = unreadable();
    let earlier = state.clone();
    assert!(state.apply(command(2000, Op::Create(create("old"))), &mut Vec::new()).is_err());
    let later = state.clone();
    assert!(state.read(|_| ()).is_err());
    assert!(later.read(|_| ()).is_err());
    assert!(earlier.read(|_| ()).is_ok());
}

#[test]
fn a_damaged_entry_is_reported_as_invalid_data() {
    let mut state = stored([create("old")]);
    let mut tables = entries(&state);
    for (value, _) in Arc::make_mut(&mut tables.entries).values_mut() {
        *value = vec![0xff];
    }
    state.replace_tables(Arc::new(tables));
    let error = state.read(|state| state.info(&key("old"), Millis(0))).expect_err("damage");
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}

#[test]
fn a_command_for_all_streams_keeps_few_in_memory() {
    let mut state = stored((0..200).map(|number| create(&format!("s{number}"))));
    state.streams.budget_bytes = 500;
    state.apply(command(2000, Op::EnableOffload), &mut Vec::new()).expect("applied");
    state.view().check();
    assert_eq!(state.offload_lag().map(|lag| lag.streams), Some(200));
    assert!(state.changed_streams().count() < 10);
}

#[test]
fn entries_have_these_bytes() {
    let attributes = Attributes::from_stored(r#"{"u":1}"#).ok();
    let mut state = stored([Create { lifetime: Lifetime::Ttl(5), attributes, ..create("r/1") }]);
    for op in [Op::EnableOffload, Op::Append(Append { producer: by("p", 0, 0), ..append("r/1", "12345678") })] {
        state.apply(command(2000, op), &mut Vec::new()).expect("applied");
    }
    let (state, hex) =
        (flushed(&state), |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>());
    let mut found: Vec<String> =
        entries(&state).entries.iter().map(|(key, (value, _))| format!("{} {}", hex(key), hex(value))).collect();
    found.push(hex(&state.encode_head().collect::<Vec<_>>().concat()));
    let expected = [
        "6400000000000017700000000000000001 64656661756c7400722f31",
        "690000000000000001 080810081808",
        concat!(
            "6e64656661756c7400722f31 1001180820d00f28f02e320a746578742f706c61696e3a02080562080a030a017010d00f7a0",
            "418012003a8018080a01fb0018080c03eba01077b2275223a317d",
        ),
        "710000000000000001 64656661756c7400722f31",
        "7464656661756c74000000000000000003ffffffffffffffff722f31 ",
        "7464656661756c74000000000000000004ffffffffffffffff722f31 ",
        "7464656661756c74000a65eacea7338b0dfffffffff82fffff722f31 ",
        "7464656661756c74002d06800538d394c2fffffffff82fffff722f31 ",
        "7464656661756c740091b2d13c854c8171fffffffff82fffff722f31 ",
        concat!(
            "01100a0e0801100118d00f2002608080c03e064a04080310020b12090a0764656661756c740e92010b080118082001280130",
            "f02e047a020801",
        ),
    ];
    assert_eq!(found, expected);
}
