//! Each target with its examples, and with seeded mutations of them.

use std::panic::catch_unwind;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt as _, SeedableRng};

use super::*;

/// Pieces that parsers treat specially.
const PIECES: [&[u8]; 16] = [
    b"%",
    b"/",
    b"\"",
    b"\\",
    b",",
    b"\n",
    b"[",
    b"{\"a\":",
    b"**/",
    b"&",
    b"\0",
    b"\xff\xff\xff\xff\x0f",
    "é".as_bytes(),
    b"null",
    b"18446744073709551615",
    b"1e999",
];

fn mutate(input: &mut Vec<u8>, examples: &[&[u8]], random: &mut StdRng) {
    let start = random.random_range(0..=input.len());
    let end = input.len().min(start + random.random_range(0..4_usize).pow(3));
    let new = match random.random_range(0..5) {
        0 => Vec::new(),
        1 => vec![random.random()],
        2 => PIECES.choose(random).unwrap().repeat(*[1, 1, 1, 2, 200].choose(random).unwrap()),
        3 => input[start..end].repeat(random.random_range(2..50)),
        _ => {
            let other = examples.choose(random).unwrap();
            other.iter().skip(random.random_range(0..other.len())).take(random.random_range(1..40)).copied().collect()
        }
    };
    input.splice(start..end, new);
}

fn run(seeds: std::ops::Range<u64>) {
    for target in &TARGETS {
        for seed in seeds.clone() {
            let mut random = StdRng::seed_from_u64(seed);
            let mut input = target.examples.choose(&mut random).unwrap().to_vec();
            for _ in 0..3 {
                mutate(&mut input, target.examples, &mut random);
                let survives = catch_unwind(|| target.run(&input)).is_ok();
                assert!(survives, "{}, seed {seed}: {}", target.name, input.escape_ascii());
            }
        }
    }
}

#[test]
fn examples_are_valid() {
    for target in &TARGETS {
        let refused = target.examples.iter().filter(|example| !(target.parse)(example));
        let refused: Vec<_> = refused.map(|example| example.escape_ascii().to_string()).collect();
        assert!(refused.is_empty(), "{}: {refused:#?}", target.name);
    }
}

#[test]
fn memory_is_measured() {
    assert_eq!(memory::peak(|| (0..3).for_each(|_| drop(std::hint::black_box(vec![1_u8; 5000])))), 5000);
}

#[test]
#[ignore = "slow"]
fn no_mutation_panics_or_takes_too_much_memory() {
    run(0..2000);
}

#[test]
#[ignore = "nightly"]
fn nightly_no_mutation_panics_or_takes_too_much_memory() {
    run(2000..200_000);
}
