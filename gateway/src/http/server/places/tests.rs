//! The shares of buckets, and a crowded listener.

use super::*;

fn bucket(name: &str) -> BucketName {
    BucketName::parse(name).expect("a name")
}

#[tokio::test]
async fn a_bucket_leaves_an_eighth_of_the_places() {
    let places = Places::new(80);
    let mut held = Vec::new();
    for _ in 0..70 {
        let place = places.take().await;
        assert!(place.count_for(&bucket("busy")));
        held.push(place);
    }

    let surplus = places.take().await;
    assert!(!surplus.count_for(&bucket("busy")));
    assert!(surplus.refused().now_or_never().is_some());
    assert!(held[0].count_for(&bucket("busy")), "connections that have a share keep it");

    let quiet = places.take().await;
    assert!(quiet.count_for(&bucket("quiet")));
    assert!(quiet.refused().now_or_never().is_none());
}

#[tokio::test]
async fn the_connection_of_a_proxy_counts_for_its_latest_bucket() {
    let places = Places::new(1);
    let place = places.take().await;
    for name in ["first", "second", "first"] {
        assert!(place.count_for(&bucket(name)));
        assert_eq!(places.shares.used(), 1);
    }

    drop(place);
    assert_eq!(places.shares.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_place_is_wanted_once_another_connection_has_waited() {
    let places = Places::new(1);
    let first = places.take().await;

    assert!(timeout(CROWDED_AFTER / 2, places.take()).await.is_err());
    assert!(!first.is_wanted());

    assert!(timeout(CROWDED_AFTER * 2, places.take()).await.is_err());
    assert!(first.is_wanted());
}
