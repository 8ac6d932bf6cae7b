//! The headers of quotas, and the refusal of a request beyond one.

use std::time::Duration;

use ursula_common::BucketName;

use super::*;
use crate::headers::RETRY_AFTER;
use crate::{ProtocolError, QuotaOwner, rejection};

fn quota(unit: QuotaUnit, max: u64, left: u64, wait_ms: u64) -> Quota {
    Quota { owner: QuotaOwner::Token, unit, max, left, wait: Duration::from_millis(wait_ms) }
}

fn of_bucket(quota: Quota) -> Quota {
    Quota { owner: QuotaOwner::Bucket(BucketName::parse("logs").expect("a name")), ..quota }
}

#[test]
fn headers_list_each_quota() {
    let quotas = [
        quota(QuotaUnit::Requests, 100, 7, 0),
        of_bucket(quota(QuotaUnit::Bytes, 1000, 0, 2001)),
        of_bucket(quota(QuotaUnit::Readers, 5, 5, 0)),
    ];
    let mut headers = HeaderMap::new();
    add_quotas(&mut headers, &quotas);
    let policy = "\"token-requests\";q=100;w=1, \"bucket-bytes\";q=1000;qu=\"content-bytes\";w=1, \
        \"bucket-readers\";q=5;qu=\"concurrent-requests\"";
    assert_eq!(headers[RATELIMIT_POLICY], policy);
    assert_eq!(headers[RATELIMIT], "\"token-requests\";a=7;w=1, \"bucket-bytes\";a=0;w=3, \"bucket-readers\";a=5");
}

#[test]
fn responses_without_quotas_have_no_headers() {
    let mut headers = HeaderMap::new();
    add_quotas(&mut headers, &[]);
    assert!(headers.is_empty());
}

#[test]
fn numbers_fit_into_structured_headers() {
    let mut headers = HeaderMap::new();
    add_quotas(&mut headers, &[quota(QuotaUnit::Bytes, u64::MAX, u64::MAX, 0)]);
    assert_eq!(headers[RATELIMIT], "\"token-bytes\";a=999999999999999;w=1");
}

#[test]
fn a_refusal_names_the_quota_and_the_time_to_wait() {
    for (wait_ms, seconds) in [(0, "1"), (10, "1"), (1000, "1"), (1001, "2"), (61_000, "61")] {
        let refused = rejection(&ProtocolError::QuotaExceeded(of_bucket(quota(QuotaUnit::Requests, 100, 0, wait_ms))));
        assert_eq!(refused.headers()[RETRY_AFTER], seconds, "{wait_ms} ms");
        let text = String::from_utf8_lossy(refused.body());
        assert!(text.contains("the bucket logs is at its quota of 100 requests per second"), "{text}");
    }
}
