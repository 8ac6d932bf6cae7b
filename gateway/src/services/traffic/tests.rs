//! Tables of traffic and the series of buckets stay within their limits, and keep their sums.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::advance;

use super::busiest::NAMED_MAX;
use super::*;

fn account(bucket: &str, stream: &str) -> Account {
    let stream = Some(StreamName::parse(stream).unwrap());
    Account { bucket: BucketName::parse(bucket).unwrap(), stream, subject: None }
}

fn requests(requests: u64) -> Count {
    Traffic { requests, ..Traffic::default() }.into()
}

/// The requests in each series.
fn series(busiest: &Busiest) -> BTreeMap<String, u64> {
    let text = Registry::render_once(|transient| busiest.report(transient));
    let lines = text.lines().filter_map(|line| line.strip_prefix("ursula_gateway_bucket_requests_total{bucket=\""));

    lines.map(|line| line.split_once("\"} ").unwrap()).map(|(name, n)| (name.to_owned(), n.parse().unwrap())).collect()
}

#[test]
fn a_flood_of_names_hides_neither_the_sum_nor_the_hot_stream_nor_another_tenant() {
    let mut table = Table::default();
    for number in 0..100_000 {
        let stream = if number % 100 == 99 { "hot".to_owned() } else { format!("runs/{number}") };
        table.add(&account("flood", &stream), requests(1));
    }
    table.add(&account("quiet", "chat"), requests(1));
    assert!(table.name_bytes() < 1 << 20);

    let loads = table.loads(1.0);
    let of = |name| loads.iter().find(|load| load.total.as_ref().unwrap().name == name).unwrap();
    assert_eq!(of("flood").total.as_ref().unwrap().requests, 100_000.0);
    assert!(of("flood").streams.iter().any(|stream| stream.name == "hot" && stream.requests == 1000.0));
    assert_eq!(of("flood").streams.len(), 50);
    assert_eq!(of("quiet").streams[0].name, "chat");
}

#[tokio::test(start_paused = true)]
async fn series_are_bounded_name_the_hot_bucket_and_count_each_request_once() {
    let mut random = StdRng::seed_from_u64(1);
    let mut busiest = Busiest::default();

    for _ in 0..200 {
        let mut table = Table::default();
        for _ in 0..random.random_range(0..300) {
            table.add(&account(&format!("tenant-{}", random.random_range(0..3000)), "chat"), requests(1));
        }
        let hot = format!("tenant-{}", random.random_range(0..3000));
        table.add(&account(&hot, "chat"), requests(100));

        let before = series(&busiest);
        busiest.add(&table);
        let after = series(&busiest);

        let growth = after.iter().map(|(name, count)| count.checked_sub(*before.get(name).unwrap_or(&0)).unwrap());
        assert_eq!(growth.sum::<u64>(), table.totals().map(|(_, traffic)| traffic.requests).sum::<u64>());
        assert!(after.contains_key(&hot) && after.len() <= NAMED_MAX + 1);
        advance(Duration::from_secs(random.random_range(1..10))).await;
    }

    advance(Duration::from_secs(300)).await;
    busiest.add(&Table::default());
    assert_eq!(Vec::from_iter(series(&busiest).into_keys()), ["(others)"]);
}
