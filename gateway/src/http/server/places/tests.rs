//! The shares of buckets, and a crowded listener.

use super::*;

fn bucket(name: &str) -> User {
    User { bucket: BucketName::parse(name).expect("a name"), is_live: false }
}

#[test]
fn live_readers_leave_places_for_the_writers_of_their_bucket() {
    let shares = Shares::new(80);
    let fill = |user: User| std::iter::from_fn(|| shares.try_reserve(&user)).collect::<Vec<_>>();

    let readers = fill(User { is_live: true, ..bucket("busy") });
    let writers = fill(bucket("busy"));
    assert_eq!((readers.len(), writers.len()), (54, 18));
}

#[test]
fn many_busy_buckets_leave_places_for_writers_and_for_a_quiet_bucket() {
    let shares = Shares::new(585);
    let fill = |is_live| {
        let users = (0..30).map(|number| User { is_live, ..bucket(&format!("busy-{number}")) });
        let wanted = users.flat_map(|user| std::iter::repeat_n(user, 24));
        wanted.filter_map(|user| shares.try_reserve(&user)).collect::<Vec<_>>()
    };

    let readers = fill(true);
    let writers = fill(false);
    assert!(readers.len() > 400 && writers.len() > 146, "{} and {}", readers.len(), writers.len());

    let quiet_reader = shares.try_reserve(&User { is_live: true, ..bucket("quiet") });
    assert!(quiet_reader.is_some());
    assert!(shares.try_reserve(&bucket("quiet")).is_some());
}

#[tokio::test]
async fn a_bucket_leaves_places_for_others() {
    let places = ConnectionPlaces::new(80);
    let mut held = Vec::new();
    for _ in 0..67 {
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
async fn live_readers_over_http2_leave_places_for_writers_and_other_buckets() {
    let places = ConnectionPlaces::new(1);
    let place = places.take().await;
    let reader = User { is_live: true, ..bucket("busy") };

    let mut readers: Vec<_> = std::iter::from_fn(|| place.for_http2_request(&reader)).collect();
    assert!(place.for_http2_request(&bucket("busy")).is_some());
    assert!(place.for_http2_request(&User { is_live: true, ..bucket("quiet") }).is_some());

    readers.pop();
    assert!(place.for_http2_request(&reader).is_some());
}

#[tokio::test]
async fn the_connection_of_a_proxy_counts_for_its_latest_bucket() {
    let places = ConnectionPlaces::new(1);
    let place = places.take().await;
    for name in ["first", "second", "first"] {
        assert!(place.count_for(&bucket(name)));
        assert_eq!(places.connections.all.used(), 1);
    }

    drop(place);
    assert_eq!(places.connections.all.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_place_is_wanted_once_another_connection_has_waited() {
    let places = ConnectionPlaces::new(1);
    let first = places.take().await;

    assert!(timeout(CROWDED_AFTER / 2, places.take()).await.is_err());
    assert!(!first.is_wanted());

    assert!(timeout(CROWDED_AFTER * 2, places.take()).await.is_err());
    assert!(first.is_wanted());
}
