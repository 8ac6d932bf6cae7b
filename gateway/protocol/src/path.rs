//! Maps paths to routes. All paths that name a stream are parsed here, also those in headers.

mod control;
mod deletion;
mod otlp;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ursula_common::name::{DEFAULT_BUCKET, InvalidName, RESERVED_SEGMENT};
use ursula_common::{BucketName, ClientOffset, StreamKey, StreamName};

use crate::ProtocolError;
use crate::fold_name::FoldName;
use crate::query::percent_decoded;
pub use control::{ControlRoute, WorkerAction};
pub use deletion::{DeletionRoute, ErasureId};
pub use otlp::Signal;

/// The resource that a path names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Route {
    /// The liveness probe.
    Health,
    /// The readiness probe.
    Ready,
    /// The list of buckets.
    Buckets,
    /// The health of the cluster.
    Cluster,
    /// The busiest buckets, streams and subjects.
    Top,
    /// A bucket.
    Bucket(BucketName),
    /// A stream.
    Stream(StreamKey),
    /// Where a request appends to many streams of a bucket.
    MultiAppend(BucketName),
    /// Where exporters of OpenTelemetry send a signal, with the prefix in the path.
    Otlp(BucketName, String, Signal),
    /// The newest snapshot of a stream.
    NewestSnapshot(StreamKey),
    /// The snapshot of a stream at an offset.
    Snapshot(StreamKey, ClientOffset),
    /// The newest snapshot of a stream, and the page after it.
    Bootstrap(StreamKey),
    /// The folds of a bucket.
    Folds(BucketName),
    /// A fold of a bucket.
    Fold(BucketName, FoldName),
    /// The state that a fold computes from a stream.
    State(StreamKey),
    /// The state that a built-in fold would compute from a stream.
    Preview(StreamKey),
    /// The attributes of a stream.
    Attributes(StreamKey),
    /// The timers of a stream.
    Timers(StreamKey),
    /// Where the lifetimes and retentions of the streams of a bucket are changed.
    Retention(BucketName),
    /// The deleted streams of a bucket, or its erasures.
    Deletion(BucketName, DeletionRoute),
    /// Something else under `__ds`.
    Control(BucketName, ControlRoute),
}

/// The paths of the server, and the methods that each supports, as in `Allow`.
pub const ROUTES: [(&str, &str); 38] = [
    ("/health", "GET, HEAD, OPTIONS"),
    ("/ready", "GET, HEAD, OPTIONS"),
    ("/{bucket}", "GET, HEAD, PUT, POST, PATCH, DELETE, OPTIONS"),
    ("/{bucket}/{stream}", "GET, HEAD, PUT, POST, DELETE, OPTIONS"),
    ("/{bucket}/{stream}/snapshot", "GET, HEAD, OPTIONS"),
    ("/{bucket}/{stream}/snapshot/{offset}", "GET, HEAD, PUT, DELETE, OPTIONS"),
    ("/{bucket}/{stream}/bootstrap", "GET, HEAD, OPTIONS"),
    ("/v1/stream/{stream}", "GET, HEAD, PUT, POST, DELETE, OPTIONS"),
    ("/{bucket}/__ds/folds", "GET, HEAD, OPTIONS"),
    ("/{bucket}/__ds/folds/{fold}", "GET, HEAD, PUT, DELETE, OPTIONS"),
    ("/{bucket}/__ds/state/{stream}", "GET, HEAD, OPTIONS"),
    ("/{bucket}/__ds/deleted", "GET, HEAD, OPTIONS"),
    ("/{bucket}/__ds/undelete/{stream}", "POST, OPTIONS"),
    ("/{bucket}/__ds/erasures", "GET, HEAD, POST, OPTIONS"),
    ("/{bucket}/__ds/erasures/{erasure}", "GET, HEAD, OPTIONS"),
    ("/{bucket}/__ds/attributes/{stream}", "GET, HEAD, PATCH, OPTIONS"),
    ("/{bucket}/__ds/jwks.json", "GET, HEAD, OPTIONS"),
    ("/{bucket}/__ds/subscriptions", "GET, HEAD, OPTIONS"),
    ("/{bucket}/__ds/subscriptions/{id}", "GET, HEAD, PUT, PATCH, DELETE, OPTIONS"),
    ("/{bucket}/__ds/subscriptions/{id}/streams", "POST, OPTIONS"),
    ("/{bucket}/__ds/subscriptions/{id}/streams/{path}", "DELETE, OPTIONS"),
    ("/{bucket}/__ds/subscriptions/{id}/claim", "POST, OPTIONS"),
    ("/{bucket}/__ds/subscriptions/{id}/ack", "POST, OPTIONS"),
    ("/{bucket}/__ds/subscriptions/{id}/release", "POST, OPTIONS"),
    ("/{bucket}/__ds/subscriptions/{id}/callback", "POST, OPTIONS"),
    ("/{bucket}/__ds/subscriptions/{id}/wait", "POST, OPTIONS"),
    ("/{bucket}/__ds/subscriptions/{id}/renew", "POST, OPTIONS"),
    ("/{bucket}/__ds/subscriptions/{id}/replay", "POST, OPTIONS"),
    ("/console/{file}", "GET, HEAD, OPTIONS"),
    ("/v1/buckets", "GET, HEAD, OPTIONS"),
    ("/{bucket}/__ds/preview/{stream}", "GET, HEAD, OPTIONS"),
    ("/v1/cluster", "GET, HEAD, OPTIONS"),
    ("/{bucket}/__ds/append", "POST, OPTIONS"),
    ("/{bucket}/__ds/otlp/v1/{signal}", "POST, OPTIONS"),
    ("/{bucket}/__ds/otlp/{folder}/v1/{signal}", "POST, OPTIONS"),
    ("/{bucket}/__ds/timers/{stream}", "GET, HEAD, PUT, POST, DELETE, OPTIONS"),
    ("/v1/top", "GET, HEAD, OPTIONS"),
    ("/{bucket}/__ds/retention", "GET, HEAD, POST, OPTIONS"),
];

impl Route {
    /// The supported methods.
    pub(crate) fn allow(&self) -> &'static str {
        let (_, methods) = match self {
            Route::Health => ROUTES[0],
            Route::Ready => ROUTES[1],
            Route::Bucket(_) => ROUTES[2],
            Route::Stream(_) => ROUTES[3],
            Route::NewestSnapshot(_) => ROUTES[4],
            Route::Snapshot(..) => ROUTES[5],
            Route::Bootstrap(_) => ROUTES[6],
            Route::Folds(_) => ROUTES[8],
            Route::Fold(..) => ROUTES[9],
            Route::State(_) => ROUTES[10],
            Route::Deletion(_, DeletionRoute::Deleted) => ROUTES[11],
            Route::Deletion(_, DeletionRoute::Undelete(_)) => ROUTES[12],
            Route::Deletion(_, DeletionRoute::Erasures) => ROUTES[13],
            Route::Deletion(_, DeletionRoute::Erasure(_)) => ROUTES[14],
            Route::Attributes(_) => ROUTES[15],
            Route::Buckets => ROUTES[29],
            Route::Preview(_) => ROUTES[30],
            Route::Cluster => ROUTES[31],
            Route::MultiAppend(_) => ROUTES[32],
            Route::Otlp(..) => ROUTES[33],
            Route::Timers(_) => ROUTES[35],
            Route::Top => ROUTES[36],
            Route::Retention(_) => ROUTES[37],
            Route::Control(_, route) => return route.allow(),
        };
        methods
    }
}

/// The mount that the protocol defines, and the one that its official proxy uses. Both serve the default bucket.
const MOUNTS: [&str; 2] = ["v1/stream", "v1/streams"];
/// Suffixes of a stream's path. No stream can have a name that ends with them.
const SNAPSHOT: &str = "/snapshot";
const BOOTSTRAP: &str = "/bootstrap";
/// Paths within a bucket. No stream can have a name that begins with `__ds`.
const APPEND: &str = "__ds/append";
const RETENTION: &str = "__ds/retention";
const OTLP: &str = "__ds/otlp/";
const FOLDS: &str = "__ds/folds";
const STATE: &str = "__ds/state/";
const PREVIEW: &str = "__ds/preview/";
const ATTRIBUTES: &str = "__ds/attributes/";
const TIMERS: &str = "__ds/timers/";
/// What is percent-encoded in a path.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// Parses a path that is still percent-encoded.
///
/// # Errors
/// [`ProtocolError::NotFound`], [`ProtocolError::InvalidPath`], [`ProtocolError::Name`] or [`ProtocolError::SnapshotPath`].
pub fn route(path: &str) -> Result<Route, ProtocolError> {
    let path = path.strip_prefix('/').ok_or(ProtocolError::NotFound)?;
    match path {
        "" | "v1" => return Err(ProtocolError::NotFound),
        "v1/traces" | "v1/logs" | "v1/metrics" => return Err(ProtocolError::OtlpPath),
        "health" => return Ok(Route::Health),
        "ready" => return Ok(Route::Ready),
        "v1/buckets" => return Ok(Route::Buckets),
        "v1/cluster" => return Ok(Route::Cluster),
        "v1/top" => return Ok(Route::Top),
        _ => {}
    }
    let (bucket, name) = match below_mount(path) {
        Some(name) => (DEFAULT_BUCKET, Some(name)),
        None if path.starts_with("v1/") => return Err(ProtocolError::NotFound),
        None => path.split_once('/').map_or((path, None), |(bucket, name)| (bucket, Some(name))),
    };
    let bucket = percent_decoded(bucket)?;
    Ok(match name {
        Some(name) => match ControlRoute::parse(name)? {
            Some(control) => Route::Control(BucketName::parse(&bucket)?, control),
            None => within(&bucket, &percent_decoded(name)?)?,
        },
        None => Route::Bucket(BucketName::parse(&bucket)?),
    })
}

/// The path of a stream.
pub(crate) fn of(key: &StreamKey) -> String {
    format!("/{}/{}", key.bucket, utf8_percent_encode(key.name.as_str(), ENCODED))
}

/// The stream with a name in a query, which must be one that a path can have.
pub(crate) fn stream_key(bucket: &BucketName, name: &str) -> Result<StreamKey, ProtocolError> {
    match below_stream(name, |name| Ok(StreamKey { bucket: bucket.clone(), name: StreamName::parse(name)? }))? {
        Route::Stream(key) => Ok(key),
        _ => Err(ProtocolError::SnapshotPath),
    }
}

/// Whether a path is the mount itself, which names no stream.
pub(crate) fn is_mount(path: &str) -> bool {
    path.strip_prefix('/').and_then(below_mount) == Some("")
}

/// What follows a mount in a path without its first slash.
fn below_mount(path: &str) -> Option<&str> {
    MOUNTS.iter().find_map(|mount| match path.strip_prefix(mount)? {
        "" => Some(""),
        rest => rest.strip_prefix('/'),
    })
}

/// The route for a name within a bucket: a stream or what belongs to it, or the folds or deletions of the bucket.
fn within(bucket: &str, name: &str) -> Result<Route, ProtocolError> {
    if !name.starts_with(RESERVED_SEGMENT) {
        return of_stream(bucket, name);
    }
    if name == APPEND {
        return Ok(Route::MultiAppend(BucketName::parse(bucket)?));
    }
    if name == RETENTION {
        return Ok(Route::Retention(BucketName::parse(bucket)?));
    }
    if let Some(rest) = name.strip_prefix(OTLP) {
        let (prefix, signal) = otlp::endpoint(rest).ok_or(ProtocolError::OtlpPath)?;
        return Ok(Route::Otlp(BucketName::parse(bucket)?, prefix, signal));
    }
    if let Some(route) = name.strip_prefix("__ds/").map(DeletionRoute::parse).transpose()?.flatten() {
        return Ok(Route::Deletion(BucketName::parse(bucket)?, route));
    }
    if let Some(stream) = name.strip_prefix(ATTRIBUTES) {
        return stream_key(&BucketName::parse(bucket)?, stream).map(Route::Attributes);
    }
    if let Some(stream) = name.strip_prefix(TIMERS) {
        return stream_key(&BucketName::parse(bucket)?, stream).map(Route::Timers);
    }
    if let Some(stream) = name.strip_prefix(PREVIEW) {
        return stream_key(&BucketName::parse(bucket)?, stream).map(Route::Preview);
    }
    if let Some(stream) = name.strip_prefix(STATE) {
        return match of_stream(bucket, stream)? {
            Route::Stream(key) => Ok(Route::State(key)),
            _ => Err(ProtocolError::SnapshotPath),
        };
    }
    match name.strip_prefix(FOLDS).map(|rest| rest.strip_prefix('/').ok_or(rest)) {
        Some(Err("")) => Ok(Route::Folds(BucketName::parse(bucket)?)),
        Some(Ok(fold)) => Ok(Route::Fold(BucketName::parse(bucket)?, FoldName::parse(fold)?)),
        Some(Err(_)) | None => of_stream(bucket, name),
    }
}

/// The route for a stream, its snapshots or its bootstrap.
fn of_stream(bucket: &str, name: &str) -> Result<Route, ProtocolError> {
    below_stream(name, |name| StreamKey::parse(bucket, name))
}

/// The same, with a function that parses the name of the stream.
#[inline]
fn below_stream(name: &str, key: impl Fn(&str) -> Result<StreamKey, InvalidName>) -> Result<Route, ProtocolError> {
    if let Some((rest, last)) = name.rsplit_once('/')
        && let Some(stream) = rest.strip_suffix(SNAPSHOT)
    {
        let key = key(stream)?;
        return last.parse().map(|at| Route::Snapshot(key, at)).map_err(|_| ProtocolError::SnapshotPath);
    }
    Ok(match (name.strip_suffix(SNAPSHOT), name.strip_suffix(BOOTSTRAP)) {
        (Some(stream), _) => Route::NewestSnapshot(key(stream)?),
        (_, Some(stream)) => Route::Bootstrap(key(stream)?),
        (None, None) => Route::Stream(key(name)?),
    })
}

#[cfg(test)]
mod tests;
