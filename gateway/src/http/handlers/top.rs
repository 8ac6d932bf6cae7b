//! The handler of the tables of the busiest buckets, streams and subjects. A tenant gets only its own rows and sums.

use ursula_common::Millis;
use ursula_proto::v1;
use ursula_protocol::top::{Load, Row, SlowRequest, Top, TopParts};
use ursula_protocol::{ProtocolError, in_seconds};
use ursula_tokens::Permission;

use super::answer::Answer;
use crate::app::App;
use crate::http::access::Caller;

pub(super) async fn serve(gateway: &App, parts: TopParts, caller: &Caller) -> Answer {
    if let Some(bucket) = &parts.bucket {
        gateway.cluster.describe_bucket(bucket).await?;
    }

    let buckets = parts.bucket.map(|bucket| vec![bucket]).or_else(|| caller.managed_buckets());
    if buckets.as_ref().is_some_and(Vec::is_empty) {
        return Err(ProtocolError::Forbidden { permission: Permission::Manage.name() }.into());
    }

    let buckets = buckets.iter().flatten().map(ToString::to_string).collect();
    let reply = gateway.cluster.top(&v1::TopRequest { buckets, limit: parts.limit }).await?;

    let top = Top {
        total: load(&reply.total.unwrap_or_default()),
        buckets: reply.buckets.into_iter().map(|of_bucket| Row { name: None, ..row(of_bucket) }).collect(),
        streams: reply.streams.into_iter().map(row).collect(),
        subjects: reply.subjects.into_iter().map(row).collect(),
        slow: reply.slow.into_iter().map(slow_request).collect(),
    };
    Ok(top.response())
}

fn row(row: v1::TopRow) -> Row {
    let named = row.load.unwrap_or_default();
    Row { bucket: row.bucket, load: load(&named), name: Some(named.name) }
}

fn load(load: &v1::Load) -> Load {
    Load {
        requests_per_second: (load.requests * 10.0).round() / 10.0,
        received_bytes_per_second: load.received_bytes.round() as u64,
        sent_bytes_per_second: load.sent_bytes.round() as u64,
        readers: load.readers,
    }
}

fn slow_request(request: v1::SlowRequest) -> SlowRequest {
    SlowRequest {
        time: in_seconds(Millis(request.time_ms)),
        bucket: request.bucket,
        stream: request.stream,
        operation: request.operation,
        status: request.status,
        received_bytes: request.received_bytes,
        sent_bytes: request.sent_bytes,
        took_ms: request.phases.iter().map(|phase| phase.ms).sum(),
        phases_ms: request.phases.into_iter().map(|phase| (phase.name, phase.ms)).collect(),
        request_id: request.request_id,
    }
}
