//! Quotas in responses: the headers `RateLimit-Policy` and `RateLimit`, as version 12 of the IETF draft
//! draft-ietf-httpapi-ratelimit-headers defines them.

use std::fmt::Write;

use http::{HeaderMap, HeaderValue};

use crate::headers::{RATELIMIT, RATELIMIT_POLICY};
use crate::{Quota, QuotaUnit};

/// The largest integer in a structured header (RFC 9651).
const INTEGER_MAX: u64 = 999_999_999_999_999;

/// Adds the quotas of a request to the headers of its response.
pub fn add_quotas(headers: &mut HeaderMap, quotas: &[Quota]) {
    let (mut policies, mut limits) = (String::new(), String::new());
    for quota in quotas {
        let separator = if policies.is_empty() { "" } else { ", " };
        let (name, max, left) = (quota.name(), quota.max.min(INTEGER_MAX), quota.left.min(INTEGER_MAX));
        let (unit, window) = match quota.unit {
            QuotaUnit::Requests => (";w=1", Some(quota.retry_after())),
            QuotaUnit::Bytes => (";qu=\"content-bytes\";w=1", Some(quota.retry_after())),
            // A reader leaves whenever it wants.
            QuotaUnit::Readers => (";qu=\"concurrent-requests\"", None),
        };
        // A string takes all.
        let _ = write!(policies, "{separator}\"{name}\";q={max}{unit}");
        let _ = write!(limits, "{separator}\"{name}\";a={left}");
        if let Some(seconds) = window {
            let _ = write!(limits, ";w={}", seconds.min(INTEGER_MAX));
        }
    }
    for (name, value) in [(RATELIMIT_POLICY, policies), (RATELIMIT, limits)] {
        if let Ok(value) = HeaderValue::try_from(value)
            && !value.is_empty()
        {
            headers.insert(name, value);
        }
    }
}

#[cfg(test)]
mod tests;
