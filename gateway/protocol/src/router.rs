//! Parses the head of a request. The body is read later.

use http::{HeaderMap, HeaderName, Method, Uri};
use ursula_common::verb::Trim;
use ursula_common::{BucketName, ClientOffset, StreamKey, host};

use crate::attributes::PatchParts;
use crate::console::ConsoleParts;
use crate::deletion::{self, DeletedParts};
use crate::erasure::EraseParts;
use crate::fold::{PreviewParts, PushFoldParts, StateParts};
use crate::headers::{self, CONTENT_LENGTH, CONTENT_RANGE, HOST, IF_MATCH, IF_NONE_MATCH, TRANSFER_ENCODING};
use crate::list::DetailsParts;
use crate::multi_append::MultiAppendParts;
use crate::otlp::OtlpParts;
use crate::path::{self, DeletionRoute};
use crate::query::{self, list_limit};
use crate::retention::RetentionParts;
use crate::search::SearchParts;
use crate::timers::{self, TimerParts};
use crate::top::TopParts;
use crate::{
    AppendParts, BootstrapForm, BucketsParts, ControlParts, CreateBucketParts, CreateParts, FollowParts, ListParts,
    ProtocolError, PublishParts, ReadParts, Request, Route, SnapshotParts, WantedSnapshot, bucket, encoding, route,
    snapshot,
};

/// Parses the head of a request.
///
/// # Errors
/// The first rule that the request breaks.
pub fn parse(method: &Method, uri: &Uri, headers: &HeaderMap) -> Result<Request, ProtocolError> {
    parse_leniently(method, uri, headers)?.check_parameters(uri.query())
}

/// Parses a request, and passes over the parameters that it does not take.
fn parse_leniently(method: &Method, uri: &Uri, headers: &HeaderMap) -> Result<Request, ProtocolError> {
    if method == Method::OPTIONS {
        return Ok(Request::Preflight);
    }
    let has_options = !headers::are_common(headers);
    if has_options {
        check_framing(headers)?;
    }
    let is_about_streams = || ["live", "list", "where", "contains"].iter().any(|name| query::has(uri.query(), name));
    let is_live = || query::has(uri.query(), "live");
    let is_for_many = || method == Method::GET && is_about_streams() || method == Method::POST && is_live();
    let route = match route(uri.path()) {
        // The streams of the default bucket can be followed, listed and searched at the address under which they are read.
        Err(_) if path::is_mount(uri.path()) && is_for_many() => Route::Bucket(BucketName::default_bucket()),
        // The paths of the console name nothing else, so other requests pay nothing for them.
        Err(rejection) if matches!(*method, Method::GET | Method::HEAD) => {
            return ConsoleParts::parse(uri.path(), headers).map(Request::Console).ok_or(rejection);
        }
        route => route?,
    };
    if has_options {
        check_conditions(method, &route, headers)?;
    }
    let unsupported = Err(ProtocolError::Method { allow: route.allow() });
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    match route {
        Route::Health if is_read => Ok(Request::Health),
        Route::Ready if is_read => Ok(Request::Ready),
        Route::Buckets if is_read => list_buckets(uri.query()),
        Route::Cluster if is_read => Ok(Request::DescribeCluster),
        Route::Top if is_read => TopParts::parse(uri.query()).map(Request::Top),
        Route::Health | Route::Ready | Route::Buckets | Route::Cluster | Route::Top => unsupported,
        Route::Bucket(name) => match *method {
            Method::PUT => CreateBucketParts::parse(name, headers).map(Request::CreateBucket),
            Method::PATCH => Ok(Request::ChangeBucket(name, bucket::change(headers)?)),
            Method::GET | Method::POST if is_live() => {
                FollowParts::parse(method, name, uri.query(), headers).map(Request::Follow)
            }
            Method::POST => Err(query::invalid(
                "live",
                "is needed in a POST to a bucket, which follows many streams: to append, send it to /<bucket>/<name>",
            )),
            Method::GET => describe_or_list(name, uri.query()),
            Method::HEAD => describe(name, uri.query()),
            Method::DELETE => Ok(Request::DeleteBucket(name)),
            _ => unsupported,
        },
        Route::Stream(key) => match *method {
            Method::POST if has_options => AppendParts::parse(key, headers).map(Request::Append),
            Method::POST => AppendParts::parse_common(key, headers).map(Request::Append),
            Method::GET => ReadParts::parse(key, uri.query(), headers).map(Request::Read),
            Method::PUT => CreateParts::parse(key, headers).map(Request::Create),
            Method::HEAD => Ok(Request::Head(key)),
            Method::DELETE => delete_or_trim(key, uri.query()),
            _ => unsupported,
        },
        Route::Snapshot(key, at) => match *method {
            Method::PUT => PublishParts::parse(key, at, headers).map(Request::PublishSnapshot),
            Method::GET => Ok(Request::ReadSnapshot(SnapshotParts::new(key, WantedSnapshot::At(at), headers))),
            Method::HEAD => Ok(Request::HeadSnapshot(SnapshotParts::new(key, WantedSnapshot::At(at), headers))),
            Method::DELETE => Ok(Request::RemoveSnapshot(snapshot::remove(key, at, headers)?, at.check)),
            _ => unsupported,
        },
        Route::NewestSnapshot(key) => match *method {
            _ if is_read => {
                let Some(wanted) = WantedSnapshot::parse(uri.query())? else { return Ok(Request::ListSnapshots(key)) };
                let parts = SnapshotParts::new(key, wanted, headers);
                Ok(if *method == Method::HEAD { Request::HeadSnapshot(parts) } else { Request::ReadSnapshot(parts) })
            }
            Method::PUT => Err(ProtocolError::SnapshotPath),
            _ => unsupported,
        },
        Route::Control(bucket, route) => {
            ControlParts::parse(bucket, route, method, uri.query(), headers).map(Request::Control)
        }
        Route::Bootstrap(key) => match *method {
            _ if is_read => Ok(Request::Bootstrap(key, BootstrapForm::parse(uri.query())?)),
            Method::PUT => Err(ProtocolError::SnapshotPath),
            _ => unsupported,
        },
        Route::Deletion(bucket, route) => match (route, *method == Method::POST) {
            (DeletionRoute::Deleted, _) if is_read => {
                DeletedParts::parse(bucket, uri.query()).map(Request::ListDeleted)
            }
            (DeletionRoute::Undelete(name), true) => {
                deletion::undelete(&bucket, &name, uri.query()).map(Request::Undelete)
            }
            (DeletionRoute::Erasures, true) => EraseParts::parse(bucket, uri.query()).map(Request::Erase),
            (DeletionRoute::Erasures, _) if is_read => {
                EraseParts::parse_preview(bucket, uri.query()).map(Request::PreviewErasure)
            }
            (DeletionRoute::Erasure(id), _) if is_read => Ok(Request::DescribeErasure(bucket, id)),
            _ => unsupported,
        },
        Route::MultiAppend(bucket) if method == Method::POST => {
            MultiAppendParts::parse(bucket, uri.query(), headers).map(Request::MultiAppend)
        }
        Route::Otlp(bucket, prefix, signal) if method == Method::POST => {
            OtlpParts::parse(&bucket, &prefix, signal, headers).map(Request::Otlp)
        }
        Route::Retention(bucket) if is_read => {
            RetentionParts::parse(bucket, uri.query()).map(Request::PreviewRetention)
        }
        Route::Retention(bucket) if method == Method::POST => {
            RetentionParts::parse(bucket, uri.query()).map(Request::ChangeRetention)
        }
        Route::Folds(bucket) if is_read => Ok(Request::ListFolds(bucket)),
        Route::Fold(bucket, fold) => match *method {
            _ if is_read => Ok(Request::DescribeFold(bucket, fold)),
            Method::PUT => PushFoldParts::parse(bucket, fold, uri.query()).map(Request::PushFold),
            Method::DELETE => Ok(Request::RemoveFold(bucket, fold)),
            _ => unsupported,
        },
        Route::State(key) if is_read => StateParts::parse(key, uri.query(), headers).map(Request::State),
        Route::Preview(key) if is_read => PreviewParts::parse(key, uri.query(), headers).map(Request::Preview),
        Route::Attributes(key) if is_read => Ok(Request::Attributes(key)),
        Route::Attributes(key) if method == Method::PATCH => {
            PatchParts::parse(key, headers).map(Request::PatchAttributes)
        }
        Route::Timers(key) => match *method {
            _ if is_read => Ok(Request::ListTimers(key, timers::id(uri.query())?)),
            Method::PUT => TimerParts::parse(key, uri.query(), headers).map(Request::SetTimer),
            Method::POST => TimerParts::parse(key, uri.query(), headers).map(Request::RenewTimer),
            Method::DELETE => TimerParts::parse(key, uri.query(), headers).map(Request::CancelTimer),
            _ => unsupported,
        },
        Route::MultiAppend(_)
        | Route::Otlp(..)
        | Route::Retention(_)
        | Route::Folds(_)
        | Route::State(_)
        | Route::Preview(_)
        | Route::Attributes(_) => unsupported,
    }
}

/// Rejects conditions and ranges that the server does not support, because the client relies on them.
/// `If-Modified-Since`, `If-Unmodified-Since` and `Range` are ignored instead: HTTP requires that of a server without
/// dates and ranges.
fn check_conditions(method: &Method, route: &Route, headers: &HeaderMap) -> Result<(), ProtocolError> {
    let refuse = |name: HeaderName, problem| match headers.contains_key(&name) {
        true => Err(headers::invalid(name, problem)),
        false => Ok(()),
    };
    let is_snapshot = matches!(route, Route::Snapshot(..));
    match *method {
        Method::PATCH if matches!(route, Route::Attributes(_)) => {
            let conditions = [headers::STREAM_EXPECTED_OFFSET, IF_NONE_MATCH, CONTENT_RANGE];
            conditions.into_iter().try_for_each(|name| refuse(name, "is not supported here"))?;
            encoding::codings(headers)?;
        }
        Method::PUT | Method::PATCH | Method::DELETE => {
            let on_offsets = "is not supported here: only appends have a condition on the offset";
            refuse(headers::STREAM_EXPECTED_OFFSET, on_offsets)?;
            if !is_snapshot {
                refuse(IF_MATCH, on_offsets)?;
                refuse(IF_NONE_MATCH, on_offsets)?;
            }
        }
        Method::POST if matches!(route, Route::Deletion(..) | Route::Timers(_) | Route::Retention(_)) => {
            let conditions = [headers::STREAM_EXPECTED_OFFSET, IF_MATCH, IF_NONE_MATCH];
            conditions.into_iter().try_for_each(|name| refuse(name, "is not supported here"))?;
        }
        Method::POST => {
            refuse(IF_NONE_MATCH, "is not supported here: send the expected offset of an append as If-Match")?;
        }
        // `*` only requires that the resource exists, which a read reports anyway.
        Method::GET | Method::HEAD if headers.get(IF_MATCH).is_none_or(|tag| tag == "*") => {}
        Method::GET | Method::HEAD => refuse(IF_MATCH, "is not supported for reads: send If-None-Match")?,
        _ => {}
    }
    if matches!(*method, Method::PUT | Method::POST) {
        refuse(CONTENT_RANGE, "is not supported: send the whole body")?;
        encoding::codings(headers)?;
    }
    Ok(())
}

fn delete_or_trim(key: StreamKey, text: Option<&str>) -> Result<Request, ProtocolError> {
    let wrong = |problem| Err(ProtocolError::InvalidQuery { name: "before", problem });
    let mut before = query::pairs(text).filter(|(name, _)| *name == "before");
    match (before.next(), before.next()) {
        (None, _) => Ok(Request::Delete(key)),
        (Some(_), Some(_)) => wrong("must be given only once"),
        (Some((_, offset)), None) => match offset.parse() {
            Ok(ClientOffset { at, check }) => Ok(Request::Trim(Trim { key, to: at, cut: None }, check)),
            Err(_) => wrong("must be an offset that the stream returned"),
        },
    }
}

/// Refuses a trim with its offset in the body, which would delete the whole stream.
pub fn delete_with_body() -> ProtocolError {
    let problem = "must be 0: a DELETE removes the whole stream, and only ?before=OFFSET makes it a trim";
    headers::invalid(CONTENT_LENGTH, problem)
}

fn list_buckets(text: Option<&str>) -> Result<Request, ProtocolError> {
    let (prefix, after) =
        (query::text(text, "prefix")?.unwrap_or_default(), query::text(text, "after")?.unwrap_or_default());
    let with_usage = query::flag(text, "usage")?;
    Ok(Request::ListBuckets(BucketsParts { prefix, after, limit: list_limit(text)?, with_usage }))
}

fn describe(bucket: BucketName, text: Option<&str>) -> Result<Request, ProtocolError> {
    let request = if query::flag(text, "usage")? { Request::BucketUsage } else { Request::DescribeBucket };
    Ok(request(bucket))
}

fn describe_or_list(bucket: BucketName, text: Option<&str>) -> Result<Request, ProtocolError> {
    let is_list = query::has(text, "list");
    if !is_list && (query::has(text, "where") || query::has(text, "contains")) {
        return SearchParts::parse(bucket, text).map(Request::Search);
    }
    let (limit, prefix) = (list_limit(text)?, query::text(text, "prefix")?.unwrap_or_default());
    let list = ListParts { bucket, prefix, after: query::text(text, "after")?, limit };
    if !is_list {
        query::refuse(text, &["order", "delimiter"], "needs list")?;
        query::refuse(
            text,
            &["last", "until", "ignore-case", "having", "join"],
            "needs where or contains, for a search",
        )?;
        return describe(list.bucket, text);
    }
    Ok(DetailsParts::parse(&list, text)?.map_or(Request::List(list), Request::ListDetails))
}

/// Checks what HTTP/1.1 requires and the HTTP library ignores.
fn check_framing(headers: &HeaderMap) -> Result<(), ProtocolError> {
    match headers::single(headers, TRANSFER_ENCODING)? {
        None => Ok(()),
        Some(coding) if coding.eq_ignore_ascii_case("chunked") => Ok(()),
        Some(_) => Err(headers::invalid(TRANSFER_ENCODING, "must be chunked")),
    }
}

/// Checks the `Host` header.
///
/// # Errors
/// If there is not exactly one valid `Host`.
pub fn check_host(headers: &HeaderMap) -> Result<(), ProtocolError> {
    let host = headers::single(headers, HOST)?.ok_or_else(|| headers::invalid(HOST, "is missing"))?;
    let is_plain = host::without_port(host).bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'z' | b'.' | b'-'));

    let valid = is_plain || (host.parse::<http::uri::Authority>().is_ok() && !host.contains('@'));
    if valid { Ok(()) } else { Err(headers::invalid(HOST, "must be a host and a port")) }
}

#[cfg(test)]
mod tests;
