//! Receivers that hang.

use futures_util::FutureExt;

use super::*;

#[test]
fn a_full_share_leaves_room_for_other_hosts_and_buckets() {
    let shares = Shares::new();
    let take = |bucket, url| shares.acquire(&BucketName::parse(bucket).expect("a name"), url).now_or_never();
    let fill = |bucket, url| std::iter::from_fn(|| take(bucket, url)).collect::<Vec<_>>();
    let first = fill("slow", "https://a.example/1");
    assert_eq!(first.len(), HOST_MAX);
    assert!(take("slow", "https://A.example?2").is_none());
    let second = fill("slow", "https://b.example/");
    assert_eq!((second.len(), shares.in_flight()), (HOST_MAX, BUCKET_MAX));
    assert!(take("slow", "https://c.example/").is_none());
    assert!(take("other", "https://a.example/1").is_some());
    drop(first);
    assert!(take("slow", "https://a.example/1").is_some());
}
