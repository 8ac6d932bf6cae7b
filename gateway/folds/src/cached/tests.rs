//! Tests of the map that remembers its encoded form.

use super::*;
use crate::tests::Random;

/// The encoded map, and how many entries were encoded for it.
fn written(map: &mut CachedMap<usize, String>) -> (String, usize) {
    let (mut out, mut calls) = (b"before ".to_vec(), 0);
    map.write(&mut out, |key, value, out| {
        calls += 1;
        out.extend_from_slice(format!("{key}={value},").as_bytes());
    });
    (String::from_utf8(out).expect("text"), calls)
}

#[test]
fn writes_what_a_map_without_a_cache_writes() {
    for seed in 0..200 {
        let mut random = Random(seed);
        let (mut map, keys) = (CachedMap::default(), 1 + random.below(100));
        for _ in 0..300 {
            let key = random.below(keys);
            let len = random.pick(&[0, 1, 5, 30, 70]);
            match random.below(5) {
                0 => map.insert(key, "i".repeat(len)),
                1 => map.get_or_default(key).push('d'),
                2 => map.get_mut(&key).into_iter().for_each(|value| value.truncate(len)),
                3 => drop(map.remove(&key)),
                _ => {
                    let expected: String = map.iter().map(|(key, value)| format!("{key}={value},")).collect();
                    assert_eq!(written(&mut map).0, format!("before {expected}"), "seed {seed}");
                }
            }
        }
    }
}

#[test]
fn encodes_only_the_neighbours_of_a_change() {
    let mut map: CachedMap<usize, String> = (0..2000).map(|key| (key * 1000, String::new())).collect();
    assert_eq!(written(&mut map).1, 2000);
    assert_eq!(written(&mut map).1, 0);
    for key in (500_001..500_500).rev() {
        map.insert(key, String::new());
        assert!((1..20).contains(&written(&mut map).1));
    }
    assert!(map.chunks.len() < 2500 / 4, "{} chunks", map.chunks.len());
}
