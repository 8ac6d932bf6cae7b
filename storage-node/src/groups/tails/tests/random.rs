//! The model of live reads at a node: a gateway that takes frames at any speed gets every byte once and in order, never more than
//! its credit allows, and always reaches the end.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};

use super::*;

const STREAMS: u64 = 40;
const CREDIT_BYTES: u64 = 100_000;

/// The gateway's side of one stream.
#[derive(Default)]
struct Reader {
    /// The number of its open tail.
    tail: Option<(u64, TailGuard)>,
    next: u64,
    /// What that tail has used of its credit.
    used_bytes: u64,
}

#[derive(Default)]
struct Gateway {
    readers: Vec<Reader>,
    renewals: usize,
    pages: usize,
}

/// Each byte follows from its place.
fn content(stream: u64, from: u64, bytes: u64) -> &'static [u8] {
    static CYCLE: std::sync::LazyLock<Vec<u8>> = std::sync::LazyLock::new(|| (0..251).cycle().take(100_000).collect());
    &CYCLE[((stream + from) % 251) as usize..][..bytes as usize]
}

impl Gateway {
    fn open_all(&mut self, world: &mut World) {
        for (stream, reader) in (0..).zip(&mut self.readers).filter(|(_, reader)| reader.tail.is_none()) {
            reader.tail = Some((world.opened, world.open(stream, reader.next, CREDIT_BYTES)));
            reader.used_bytes = 0;
        }
    }

    fn reader_of(&mut self, tail: u64) -> Option<(u64, &mut Reader)> {
        (0..).zip(&mut self.readers).find(|(_, reader)| matches!(reader.tail, Some((number, _)) if number == tail))
    }

    fn take_frame(&mut self, world: &World) {
        let v1::TailFrame { changes, mut data, ends, .. } = world.frame();
        assert!(data.len() < FRAME_BYTES_MAX + CHANGE_DATA_MAX as usize);

        for change in changes {
            let bytes = data.split_to(change.bytes as usize);
            let Some((stream, reader)) = self.reader_of(change.tail) else { continue };

            assert!(reader.used_bytes < CREDIT_BYTES, "a change without credit");
            assert!((1..=CHANGE_DATA_MAX).contains(&change.bytes));
            assert!(change.start == reader.next && bytes == content(stream, reader.next, change.bytes));
            reader.next += change.bytes;
            reader.used_bytes += change.bytes + CHANGE_BYTES as u64;
        }

        for end in ends {
            let Some((stream, reader)) = self.reader_of(end.tail) else { continue };
            reader.tail = None;

            match end.reason {
                None => self.renewals += 1,
                Some(Reason::ReadUntil(until)) => {
                    assert!(reader.next < until && until <= world.end(stream));
                    reader.next = until.min(reader.next + (256 << 10));
                    self.pages += 1;
                }
                Some(Reason::Failure(_)) => panic!("no stream ends"),
            }
        }
    }
}

#[test]
fn tails_keep_their_credit_and_reach_the_end() {
    for seed in 0..6 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = World::new([100_000, usize::MAX][seed as usize % 2]);
        let mut gateway = Gateway::default();
        gateway.readers.resize_with(STREAMS as usize, Reader::default);

        for _ in 0..2000 {
            let stream = random.random_range(0..STREAMS);
            match random.random_range(0..100) {
                0..85 => {
                    let bytes_max = [100, 20_000, 70_000][random.random_range(0..3)];
                    let record = content(stream, world.end(stream), random.random_range(1..bytes_max));
                    world.apply(&[(stream, record)]);
                }
                85..90 => gateway.open_all(&mut world),
                90..93 => gateway.readers[stream as usize].tail = None,
                93..95 => drop(world.tails.forget_abandoned()),
                // In some seeds, the gateway lets frames fill.
                _ if seed < 3 || random.random_ratio(1, 10) => gateway.take_frame(&world),
                _ => {}
            }
        }

        for _ in 0..20 {
            gateway.open_all(&mut world);
            gateway.take_frame(&world);
        }
        assert!((0..).zip(&gateway.readers).all(|(stream, reader)| reader.next == world.end(stream)), "seed {seed}");
        assert!(gateway.renewals > 0 && gateway.pages > 0, "seed {seed}");
    }
}
