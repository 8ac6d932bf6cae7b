//! Quotas of tokens and buckets, in paused time.

use axum::body::Body;
use http::HeaderMap;
use tokio::time::sleep;
use ursula_protocol::QuotaUnit;

use super::*;
use crate::tests::metrics;

const REQUESTS: Limits = Limits { requests_per_second: Some(2), bytes_per_second: None, readers: None };
const BYTES: Limits = Limits { requests_per_second: None, bytes_per_second: Some(100), readers: None };
const READERS: Limits = Limits { requests_per_second: None, bytes_per_second: None, readers: Some(1) };

fn bucket(name: &str) -> BucketName {
    BucketName::parse(name).expect("a name")
}

/// Counts a request without a body. Returns the exceeded quota.
fn request(quotas: &Quotas, token: Option<Limited<'_>>, bucket: Option<Limited<'_>>) -> Option<Quota> {
    quotas.find(RequestKind::Ordinary, token, bucket).and_then(|found| found.take(false, false).err())
}

#[tokio::test(start_paused = true)]
async fn a_request_without_quotas_needs_no_memory() {
    let quotas = Quotas::new(metrics());
    let name = bucket("free");
    let unlimited = Limits::default();
    assert!(quotas.find(RequestKind::Ordinary, None, None).is_none());
    let token = Some((Owner::Subject(None, "a"), unlimited));
    assert!(quotas.find(RequestKind::Ordinary, token, Some((Owner::Bucket(&name), unlimited))).is_none());
    assert!(quotas.allowances.read().by_hash.is_empty());
}

#[tokio::test(start_paused = true)]
async fn each_owner_has_its_own_quota() {
    let quotas = Quotas::new(metrics());
    let names = ["first", "second"].map(bucket);
    let [first, second] = names.each_ref().map(|name| Some((Owner::Bucket(name), REQUESTS)));
    assert!(request(&quotas, None, first).is_none() && request(&quotas, None, first).is_none());
    let exceeded = request(&quotas, None, first).expect("a refusal");
    assert_eq!((exceeded.owner, exceeded.unit), (QuotaOwner::Bucket(bucket("first")), QuotaUnit::Requests));
    assert_eq!((exceeded.max, exceeded.left, exceeded.wait), (2, 0, Duration::from_millis(500)));
    assert!(request(&quotas, None, second).is_none());

    // Tokens with the same subject share a quota; others do not.
    let [alice, bob, token] = [Owner::Subject(None, "alice"), Owner::Subject(None, "bob"), Owner::Token(7)]
        .map(|owner| Some((owner, REQUESTS)));
    assert!(request(&quotas, alice, None).is_none() && request(&quotas, alice, None).is_none());
    assert_eq!(request(&quotas, alice, None).map(|quota| quota.owner), Some(QuotaOwner::Token));
    assert!(request(&quotas, bob, None).is_none() && request(&quotas, token, None).is_none());

    sleep(Duration::from_millis(500)).await;
    assert!(request(&quotas, None, first).is_none() && request(&quotas, alice, None).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_token_at_its_quota_uses_nothing_of_its_bucket() {
    let quotas = Quotas::new(metrics());
    let name = bucket("shared");
    let token = Some((Owner::Subject(None, "greedy"), REQUESTS));
    let limits = Limits { requests_per_second: Some(3), ..REQUESTS };
    let shared = Some((Owner::Bucket(&name), limits));
    let refused = (0..100).filter(|_| request(&quotas, token, shared).is_some()).count();
    assert_eq!(refused, 98);
    assert!(request(&quotas, None, shared).is_none(), "one request is left for others");
}

#[tokio::test(start_paused = true)]
async fn counts_the_bytes_that_arrive() {
    let quotas = Quotas::new(metrics());
    let name = bucket("bytes");
    let found = quotas.find(RequestKind::Ordinary, None, Some((Owner::Bucket(&name), BYTES))).expect("quotas");
    let is_refused = |has_body| found.take(has_body, false).is_err_and(|quota| quota.unit == QuotaUnit::Bytes);
    let mut request = Extensions::new();
    found.attach_to(&mut request);
    let body = count_bytes(&request, Body::from(vec![0; 250]));
    assert!(!is_refused(true), "nothing has arrived");
    assert_eq!(body.collect().await.expect("more than the quota of a second").to_bytes().len(), 250);
    assert!(is_refused(true));
    assert!(!is_refused(false), "requests without a body are not counted");
    sleep(Duration::from_secs(1)).await;
    assert!(is_refused(true));
    sleep(Duration::from_secs(1)).await;
    assert!(!is_refused(true));
}

#[tokio::test(start_paused = true)]
async fn readers_keep_their_places_when_other_quotas_change() {
    let quotas = Quotas::new(metrics());
    let name = bucket("live");
    let live = |limits| {
        quotas
            .find(RequestKind::Ordinary, None, Some((Owner::Bucket(&name), limits)))
            .expect("quotas")
            .take(false, true)
    };
    let (permits, changed) = (live(READERS).expect("a place"), Limits { requests_per_second: Some(9), ..READERS });
    assert!(live(changed).is_err());
    drop(permits);
    assert!(live(changed).is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_reader_has_its_place_until_the_response_ends() {
    let quotas = Quotas::new(metrics());
    let name = bucket("live");
    let (token, bucket) = (Some((Owner::Token(1), READERS)), Some((Owner::Bucket(&name), READERS)));
    let live = |token, bucket| quotas.find(RequestKind::Ordinary, token, bucket).expect("quotas").take(false, true);
    let permits = live(token, bucket).expect("permits");
    assert_eq!(live(None, bucket).map(drop).expect_err("no place").unit, QuotaUnit::Readers);
    assert_eq!(request(&quotas, token, bucket), None, "other requests need no place");
    quotas.report();
    drop(permits);
    // A refusal by the bucket returns the place of the token.
    let permits = live(None, bucket).expect("a place");
    assert!(live(token, bucket).is_err());
    drop(permits);
    assert!(live(token, bucket).is_ok());
}

#[tokio::test(start_paused = true)]
async fn forgets_what_is_not_in_use() {
    let quotas = Quotas::new(metrics());
    let count = || quotas.allowances.read().by_hash.len();
    let tokens = |range: std::ops::Range<u64>| {
        range.for_each(|id| assert_eq!(request(&quotas, Some((Owner::Token(id), REQUESTS)), None), None))
    };
    tokens(0..100);
    quotas.report();
    assert_eq!(count(), 100);
    sleep(SWEEP_INTERVAL).await;
    tokens(100..101);
    assert_eq!(count(), 1);
    tokens(0..ALLOWANCES_MAX as u64 + 10);
    assert_eq!(count(), ALLOWANCES_MAX);
}

#[tokio::test(start_paused = true)]
async fn responses_have_the_quotas_of_token_and_bucket() {
    let quotas = Quotas::new(metrics());
    let name = bucket("logs");
    let found = quotas
        .find(RequestKind::Ordinary, Some((Owner::Token(1), REQUESTS)), Some((Owner::Bucket(&name), READERS)))
        .expect("quotas");
    let _permits = found.take(false, true).expect("permits");
    let mut headers = HeaderMap::new();
    found.add_to(&mut headers);
    assert_eq!(headers["ratelimit"], "\"token-requests\";a=1;w=1, \"bucket-readers\";a=0");
}
