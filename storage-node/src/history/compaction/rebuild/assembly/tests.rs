//! Rebuilds a compressed object with a damaged block, whose records are several hundred times its size.

use ursula_cold::pack::Head;
use ursula_cold::store::MemoryStore;
use ursula_common::{ClusterId, Millis, StreamKey};

use super::*;

const GROUP: GroupId = GroupId(1);
const STREAM: StreamId = StreamId(7);
const RECORD_BYTES: u64 = 30_000;
const END: Offset = Offset(400 * RECORD_BYTES);

fn head(nonce: u64) -> Head {
    let id = PackId { group: GROUP, first: 1, last: 1, nonce };
    Head { cluster: ClusterId(1), id, made: Millis(9000), as_of: 0, prev: None, merged: None }
}

/// The records that begin in a range.
fn records(range: Range<Offset>) -> Vec<Record> {
    let record = |number| Record { time: Millis(1 + number), data: vec![number as u8; RECORD_BYTES as usize].into() };
    (range.start.0 / RECORD_BYTES..range.end.0.div_ceil(RECORD_BYTES)).map(record).collect()
}

fn object(nonce: u64, start: Offset) -> Packed {
    let mut builder = Builder::new(head(nonce));
    builder.add(STREAM, start, None, &records(start..END));
    builder.finish(&[])
}

/// An assembly of the stream from `start` on. Each source has all records, and a wrong bit at one of these positions.
async fn assembly(start: Offset, damaged_at: &[usize]) -> Assembly {
    let store = MemoryStore::default();
    let mut sources = Vec::new();
    for (nonce, at) in (1..).zip(damaged_at) {
        let Packed { body, hash, .. } = object(nonce, Offset::ZERO);
        let mut damaged = body.to_vec();
        damaged[*at] ^= 1;
        store.put(&head(nonce).id.name(), damaged.into()).await.expect("stored");
        sources.push(PackRef { first: 1, last: 1, nonce, bytes: body.len() as u64, hash });
    }
    let key = StreamKey::parse("default", "stream").expect("a name");
    let gaps = vec![Gap { key, stream: STREAM, start, end: END, prev: None, time_max: Default::default() }];
    let layout = Layout { head: head(0), gaps, metadata: Vec::new(), accepts_loss: false };
    Assembly::new(layout, Salvage::read(&store, GROUP, &sources).await.expect("read"))
}

/// Checks the size of the steps and the result. Returns the number of reads of the log.
async fn rebuild(start: Offset, damaged_at: &[usize]) -> usize {
    let mut assembly = assembly(start, damaged_at).await;
    let mut logged = None;
    let mut reads = 0;
    let mut steps = 1;
    loop {
        match assembly.step(logged.take()).await.expect("a step") {
            Need::Step => {}
            Need::Log(_, range) => {
                reads += 1;
                logged = Some(records(range));
            }
            Need::Nothing => break,
        }
        steps += 1;
    }
    assert!(steps >= 10, "12 MB in {steps} steps");
    assert!(assembly.finish().body == object(0, start).body, "other records or times");
    reads
}

#[tokio::test]
async fn the_log_gives_only_what_no_object_has() {
    assert_eq!(rebuild(Offset::ZERO, &[]).await, 12);
    assert_eq!(rebuild(Offset::ZERO, &[1000]).await, 1);
    assert_eq!(rebuild(Offset::ZERO, &[1000, 2000]).await, 0);
    assert_eq!(rebuild(Offset(3 * RECORD_BYTES), &[20]).await, 0, "the damaged block is trimmed");
}

#[tokio::test]
async fn a_damaged_block_that_the_log_lacks_is_lost() {
    let mut assembly = assembly(Offset::ZERO, &[20]).await;
    assert!(matches!(assembly.step(None).await, Ok(Need::Log(STREAM, _))));
    assert!(matches!(assembly.step(Some(Vec::new())).await, Err(RebuildError::Lost(_, Offset(0)))));
}
