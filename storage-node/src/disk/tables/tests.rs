//! Compares stacks of tables with a map, through flushes, merges, checkpoints and crashes. Damage must never give a wrong answer.

use std::collections::BTreeMap;
use std::path::Path;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use ursula_common::GroupId;
use ursula_stream_core::{Change, Tables as _};
use ursula_wal::io::fault::{Keep, Part};
use ursula_wal::{FaultIo, Io};

use super::*;
use crate::platform::Sizes;
use crate::runtime::Runtime;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

const FOLDER: &str = "/tables";

fn empty(disk: &FaultIo, cache_bytes: usize) -> Tables {
    let sizes = Sizes { block_bytes: 40, section_bytes: 300, ..Sizes::default() };
    let shared = Arc::new(SharedTables::new(Runtime::default(), sizes, cache_bytes, 1, None));
    let store = TableStore::open(shared, Arc::new(disk.clone()), Path::new(FOLDER), GroupId(1)).expect("a folder");
    Tables::new(Arc::new(store))
}

/// Keys with `n` are in filters, and those with `//` share their filter keys.
fn key(random: &mut StdRng) -> Vec<u8> {
    let (kind, name) = (["n", "n", "t"][random.random_range(0..3)], random.random_range(0..60));
    let companion = if random.random_ratio(1, 4) { format!("//{}", random.random_range(0..3)) } else { String::new() };
    format!("{kind}{name}{companion}").into()
}

/// Changes the model and the tables in the same way.
fn change(tables: &Tables, model: &mut Model, random: &mut StdRng, time: u64) -> Tables {
    let (mut entries, percent_removed) = (BTreeMap::new(), random.random_range(0..100));
    for _ in 0..random.random_range(1..40) {
        let key = key(random);
        let value = (!model.contains_key(&key) || !random.random_ratio(percent_removed, 100))
            .then(|| time.to_le_bytes()[..random.random_range(0..9)].to_vec());
        entries.insert(key.clone(), Change { is_new: !model.contains_key(&key), key, value });
    }
    for Change { key, value, .. } in entries.values().cloned() {
        model.remove(&key);
        model.extend(value.map(|value| (key, value)));
    }
    tables.pushed(
        tables.write(Changes { entries: entries.into_values().collect(), time: Millis(time) }).expect("written"),
    )
}

fn scan(tables: &Tables, prefix: &[u8], since: u64) -> io::Result<Model> {
    let (mut cursor, mut found) = (Tables::cursor(tables, prefix, Millis(since)), Model::new());
    cursor.seek(&[])?;
    while let Some((key, value)) = cursor.entry() {
        assert!(found.last_key_value().is_none_or(|(last, _)| **last < *key));
        found.insert(key.to_vec(), value.to_vec());
        cursor.advance()?;
    }
    Ok(found)
}

fn compare(tables: &Tables, model: &Model, random: &mut StdRng) {
    assert_eq!(scan(tables, &[], 0).expect("read"), *model);
    let prefix = &key(random)[..2];
    let mut cursor = Tables::cursor(tables, prefix, Millis(0));
    for _ in 0..20 {
        let key = key(random);
        assert_eq!(tables.get(&key).expect("read").as_ref(), model.get(&key));
        assert!(tables.may_have(&key) || model.keys().all(|known| filter_key(known) != filter_key(&key)));
        let mut expected = model
            .range(key.clone()..)
            .filter(|(key, _)| key.starts_with(prefix))
            .map(|(key, value)| (&key[..], &value[..]));
        cursor.seek(&key).expect("read");
        for _ in 0..random.random_range(0..3) {
            assert_eq!(cursor.entry(), expected.next());
            if cursor.entry().is_some() {
                cursor.advance().expect("read");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn tables_match_the_model() {
    for seed in 0..40 {
        let (mut random, disk) = (StdRng::seed_from_u64(seed), FaultIo::new(1 << 30));
        let cache_bytes = [0, 1 << 20][seed as usize % 2];
        let (mut tables, mut model) = (empty(&disk, cache_bytes), Model::new());
        let (mut merges, mut checkpoint) = (Vec::<Merge>::new(), (Vec::new(), Model::new()));
        tables.store().set_durable(&[]);
        for time in 1..150 {
            match random.random_range(0..20) {
                0..8 => tables = change(&tables, &mut model, &mut random, time),
                8..11 => merges.extend(tables.due_merge()),
                11 => merges.extend(tables.next_merge(random.random_range(0..3), true)),
                12..16 if !merges.is_empty() => {
                    let merge = merges.swap_remove(random.random_range(0..merges.len()));
                    tables = tables.merged(&merge.finish().expect("merged")).expect("its tables are there");
                }
                16 | 17 => {
                    checkpoint = (tables.save().expect("saved"), model.clone());
                    tables.store().commit(&checkpoint.0, || Ok(())).expect("committed");
                }
                18 => {
                    merges.iter_mut().for_each(|merge| _ = merge.step().expect("a step"));
                    tables.store().sweep().expect("swept");
                }
                _ => {
                    merges.clear();
                    disk.power_loss(Keep { sectors: Part::None, names: Part::None });
                    (tables, model) =
                        (empty(&disk, cache_bytes).open(&checkpoint.0).expect("opened"), checkpoint.1.clone());
                    tables.store().set_durable(&checkpoint.0);
                }
            }
            compare(&tables, &model, &mut random);
        }
        merges.clear();
        tables = tables.merged(&tables.full_merge().expect("no other one").finish().expect("merged")).unwrap_or(tables);
        tables.store().commit(&tables.save().expect("saved"), || Ok(())).expect("committed");
        tables.store().sweep().expect("swept");
        assert_eq!(tables.iter().map(|table| table.entries).sum::<u64>(), model.len() as u64, "seed {seed}");
        assert_eq!(disk.files().len(), tables.iter().len(), "seed {seed}");
    }
}

#[test]
fn a_cursor_leaves_out_only_older_tables() {
    let (mut random, mut model) = (StdRng::seed_from_u64(1), Model::new());
    let old = change(&empty(&FaultIo::new(1 << 20), 0), &mut model, &mut random, 5);
    let entries = vec![Change { key: b"new".to_vec(), value: Some(Vec::new()), is_new: true }];
    let both = old.pushed(old.write(Changes { entries, time: Millis(9) }).expect("written"));
    assert_eq!([5, 6, 9, 10].map(|since| scan(&both, &[], since).expect("read").len()), [model.len() + 1, 1, 1, 0]);
}

#[test]
fn merges_keep_tables_few_and_write_each_byte_a_few_times() {
    let (mut tables, mut flushed, mut merged) = (Tables::default(), 0, 0);
    for flush in 0..1000u32 {
        let change = |number: u32| Change {
            key: (100 * flush + number).to_be_bytes().into(),
            value: Some(vec![0; 20]),
            is_new: true,
        };
        let table =
            tables.write(Changes { entries: (0..100).map(change).collect(), time: Millis(0) }).expect("written");
        flushed += table.as_ref().map_or(0, |table| table.bytes());
        tables = tables.pushed(table);
        while let Some(merge) = tables.due_merge() {
            merged += merge.bytes();
            tables = tables.merged(&merge.finish().expect("merged")).expect("its tables are there");
        }
        assert!(tables.iter().len() <= 18, "{tables:?}");
    }
    assert!(merged <= 5 * flushed, "{merged} bytes for {flushed}");
}

#[test]
fn a_damaged_table_gives_an_error_or_the_right_answer() {
    let (mut random, mut model, disk) = (StdRng::seed_from_u64(3), Model::new(), FaultIo::new(1 << 20));
    let tables = change(&empty(&disk, 0), &mut model, &mut random, 5);
    let (files, path) = (tables.save().expect("saved"), disk.files().remove(0));
    let verify = |tables: &Tables| {
        let (table, mut at) = (&tables.stack[0], 0);
        while at < table.bytes() {
            at += table.verified(at, 100)?.len() as u64;
        }
        Ok::<_, io::Error>(())
    };
    verify(&tables).expect("intact");
    for bit in 0..8 * files[0].bytes {
        disk.flip(&path, bit);
        let found = empty(&disk, 0).open(&files).and_then(|tables| {
            assert!(scan(&tables, &[], 0).map_or(true, |found| found == model), "bit {bit}");
            assert!(
                model.iter().all(|(key, value)| tables.get(key).map_or(true, |found| found.as_ref() == Some(value))),
                "bit {bit}"
            );
            verify(&tables)
        });
        assert_eq!(found.map_err(|error| error.kind()), Err(io::ErrorKind::InvalidData), "bit {bit}");
        disk.flip(&path, bit);
    }
    disk.remove(&path).expect("removed");
    assert!(verify(&tables).is_err_and(|error| error.to_string().ends_with("is missing")));
}

#[test]
fn a_table_has_these_bytes() {
    let (disk, change) = (FaultIo::new(1 << 20), |key: &str, value: Option<&str>, is_new| Change {
        key: key.into(),
        value: value.map(Into::into),
        is_new,
    });
    let entries = vec![change("na", Some("1"), true), change("nab", None, false), change("t", Some(""), false)];
    let tables = empty(&disk, 0);
    let files =
        tables.pushed(tables.write(Changes { entries, time: Millis(7) }).expect("written")).save().expect("saved");
    let expected = concat!(
        "010e0000000002066e6131020100620001017447e80aae02060000000001097400179c7c2a2e03040000006d10db00f18eb7",
        "4d040a00000007030100010d74170f0dd76018a0",
    );
    let bytes = disk.contents(Path::new("/tables/00000001-0000000000000001")).expect("the file");
    assert_eq!(
        (bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>(), files[0].root_at),
        (expected.to_owned(), 51)
    );
}
