//! The search for erased persons.

use bytes::Bytes;
use ursula_cold::pack::{Builder, Head};
use ursula_cold::store::MemoryStore;
use ursula_common::{ClusterId, GroupId, Millis, Offset, Record, StreamId};

use super::*;

#[tokio::test]
async fn decompresses_the_records_of_a_pack() {
    let id = PackId { group: GroupId(1), first: 1, last: 1, nonce: 5 };
    let head = Head { cluster: ClusterId(1), id, made: Millis(9), as_of: 1, prev: None, merged: None };
    let (mut builder, data) = (Builder::new(head), Bytes::from("Person000007/".repeat(1000)));
    builder.add(StreamId(1), Offset::ZERO, None, &[Record { time: Millis(9), data: data.clone() }]);
    let (store, body) = (MemoryStore::default(), builder.finish(b"names").body);
    store.put(&id.name(), body.clone()).await.unwrap();
    let decoded = decode(&store, &id.name()).await.unwrap();
    assert!(body.len() < data.len() / 10, "the block is compressed");
    assert!(decoded.starts_with(&body) && decoded.ends_with(&data));
}

#[test]
fn finds_only_erased_persons() {
    let erased = BTreeSet::from([7, 12]);
    assert_eq!(find_in(&erased, b"\0\xffPPerson000006/0 Person Person000012"), Some(12));
    assert_eq!(find_in(&erased, b"Person000070/0 person000007 Person00000"), None);
}
