//! Compares the temporary files of a restore with collections in memory.

use std::collections::BTreeMap;

use ursula_common::{GroupId, StreamId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::temporary::spool::Spool;
use crate::temporary::stream_map::StreamMap;

fn random(step: u64, purpose: &str, limit: u64) -> u64 {
    xxh3_64_with_seed(purpose.as_bytes(), step) % limit
}

#[test]
fn a_stream_map_behaves_like_a_map() {
    let map = StreamMap::<2>::default();
    let mut model = BTreeMap::new();
    for step in 0..2000 {
        let group = GroupId(random(step, "group", 3) as u32);
        let address = (group, StreamId(random(step, "id", 40) + (random(step, "far", 2) << 40)));
        assert_eq!(map.get(address).expect("read"), model.get(&address).copied(), "step {step}");
        if random(step, "put", 2) == 0 {
            map.put(address, [step, u64::MAX - step]).expect("written");
            model.insert(address, [step, u64::MAX - step]);
        }
        if random(step, "scan", 50) == 0 {
            assert!(map.scan(None).flatten().eq(model.clone()), "step {step}");
            let of_group = model.clone().into_iter().filter(|(address, _)| address.0 == group);
            assert!(map.scan(Some(group)).flatten().eq(of_group), "step {step}");
        }
    }
}

#[test]
fn a_spool_returns_its_values_in_any_order() {
    let spool = Spool::default();
    let mut model = Vec::new();
    for step in 0..500 {
        let value = vec![step as u8; random(step, "bytes", 30).pow(2) as usize];
        model.push((spool.push(&value).expect("written"), value));
        for (range, value) in model.iter().skip(random(step, "first", step + 1) as usize).take(4) {
            assert_eq!(spool.get(range).expect("read"), value, "step {step}");
        }
    }
}
