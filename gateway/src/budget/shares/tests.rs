//! Work that hangs.

use futures_util::FutureExt;

use super::*;

#[test]
fn a_full_share_leaves_room_for_other_parts_and_buckets() {
    let shares = Shares::new(Places { part: 2, bucket: 4, all: 5 });
    let take = |bucket, part| shares.acquire(&BucketName::parse(bucket).expect("a name"), part).now_or_never();
    let fill = |bucket, part| std::iter::from_fn(|| take(bucket, part)).collect::<Vec<_>>();
    let (first, second) = (fill("slow", "a"), fill("slow", "b"));
    assert_eq!((first.len(), second.len(), shares.in_flight()), (2, 2, 4));
    assert!(take("slow", "c").is_none());
    assert_eq!(fill("other", "a").len(), 1);
    drop(first);
    assert!(take("slow", "a").is_some());
}
