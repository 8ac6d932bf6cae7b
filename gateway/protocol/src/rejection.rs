//! Why a request was rejected before it became a verb. The module `status` has the HTTP statuses.

pub(crate) mod quota;

use http::HeaderName;
use ursula_common::attributes::InvalidAttributes;
use ursula_common::limits::{APPEND_BYTES_MAX, FOLDS_MAX, LINE_BYTES_MAX, LINES_MAX};
use ursula_common::name::InvalidName;
use ursula_common::{ClientOffset, Error};

use crate::Quota;

/// The supported codings, as in `Accept-Encoding`.
pub(crate) const CODINGS: &str = "gzip, deflate, zstd, br";

/// Why a request is invalid or incomplete.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The client sent plain HTTP to an address with TLS.
    #[error("this address accepts only HTTPS: use https:// instead of http:// in the URL")]
    HttpsRequired,
    /// No route has this path.
    #[error("no resource has this path: streams are at /v1/stream/<name> and /<bucket>/<name>")]
    NotFound,
    /// The path cannot be decoded.
    #[error("the path must be UTF-8, with two hexadecimal digits after each %")]
    InvalidPath,
    /// The request has no token.
    #[error("this server needs a token: send the header `Authorization: Bearer <token>`")]
    TokenMissing,
    /// The token cannot be used.
    #[error("{message}")]
    TokenRefused {
        /// The error code.
        code: &'static str,
        /// The reason.
        message: String,
    },
    /// The keys that verify tokens have not been loaded yet.
    #[error("the server cannot verify tokens yet: an identity provider has not sent usable keys")]
    TokenKeysMissing,
    /// The request has a token in its header and one in its query.
    #[error("the query parameter access_token must not be sent together with the header authorization")]
    TwoTokens,
    /// A web page of another origin wants to change something.
    #[error("web pages of this origin may not change anything at this address: see the setting allowed_origins")]
    OriginNotAllowed,
    /// The token permits something else on this resource.
    #[error("the token does not permit this: it needs the permission {permission} here")]
    Forbidden {
        /// The missing permission.
        permission: &'static str,
    },
    /// The token does not permit to erase a fork of the streams.
    #[error(
        "the token does not permit this: nothing was erased, because it lacks the permission erase on a fork of these streams"
    )]
    ForkForbidden,
    /// The cluster failed while the token of a worker was checked.
    #[error(transparent)]
    Cluster(Error),
    /// The token permits nothing on a path. That depends only on the token, so it does not reveal whether the path exists.
    #[error("the token permits nothing on {path}: check the bucket and the prefix or stream in the token")]
    OutOfScope {
        /// The bucket, and perhaps the stream.
        path: String,
    },
    /// A name in the path is invalid.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// A path of snapshots without a valid offset, or a stream whose name has this form.
    #[error(
        "paths that end in /snapshot, /snapshot/<offset> or /bootstrap belong to the snapshots of a stream: \
         use an offset that the stream returned, or choose another name for a stream"
    )]
    SnapshotPath,
    /// The name of a fold is invalid.
    #[error("the name of a fold is 1 to 64 characters of a-z, A-Z, 0-9, _, - and .")]
    FoldName,
    /// The bucket has no fold with this name.
    #[error("the bucket has no fold with this name: GET /<bucket>/__ds/folds lists them")]
    FoldNotFound,
    /// The object store has lost the fold table of the bucket.
    #[error(
        "the object store has lost the list of this bucket's folds: unless an operator can bring the object back, push each fold again"
    )]
    FoldsLost,
    /// No fold of the bucket belongs to the stream.
    #[error("the stream has no state, because no fold applies to it: push one to /<bucket>/__ds/folds/<fold>")]
    StateNotFound,
    /// The id is not that of an erasure of this cluster.
    #[error(
        "this cluster knows no erasure with this id: if it was restored from a backup since, erase the streams again"
    )]
    ErasureNotFound,
    /// The body of the request is no fold, or breaks a limit.
    #[error("the fold is invalid: {0}")]
    InvalidFold(String),
    /// Another fold has the same streams.
    #[error("the fold {name} has the same prefix: remove it first, or push the new one under its name")]
    FoldPrefixTaken {
        /// The other fold.
        name: String,
    },
    /// The bucket has as many folds as it can have.
    #[error("the bucket has {FOLDS_MAX} folds, which is the limit: remove one first")]
    TooManyFolds,
    /// The fold cannot compute any state of the stream.
    #[error("the fold {fold} cannot compute a state of this stream: {reason}")]
    FoldFailed {
        /// The fold.
        fold: String,
        /// The reason.
        reason: String,
    },
    /// The state lacks events, and the client has not asked for a partial one.
    #[error(
        "the state lacks events of the stream ({0}): if a partial state will do, send partial=true (the option \
         partial, or --partial)"
    )]
    StateIncomplete(String),
    /// A trim would remove events whose effect on the state is not saved.
    #[error(
        "nothing was trimmed, because the state of the stream would lose these events for good ({0}): remove that \
         cause first, or trim anyway with lose-state=true (the option lose_state or loseState, or --lose-state)"
    )]
    StateNotSaved(String),
    /// The snapshot of a client would replace the only record of trimmed events. Has the offset of that record.
    #[error(
        "nothing was published, because this would replace the snapshot in which the fold of the stream keeps the \
         effect of trimmed events: to give up that state, delete the snapshot at {0} first"
    )]
    ReplacesState(ClientOffset),
    /// A change of the lifetime or the retention is stricter than what this stream has.
    #[error(
        "the stream {0:?} would lose data sooner, so no stream has got a stricter rule: look at the preview (GET), and \
         then send confirm=true (the option confirm, or --yes)"
    )]
    ConfirmationRequired(String),
    /// The state is still being computed.
    #[error("the state is still being computed, which takes a while for a long stream: try again in a moment")]
    StatePending,
    /// The path does not support the method.
    #[error("the path does not support this method: use one of {allow}")]
    Method {
        /// The supported methods, as in `Allow`.
        allow: &'static str,
    },
    /// A header with a single value was sent twice.
    #[error("the header {0} must be sent only once")]
    RepeatedHeader(HeaderName),
    /// The value of a header is invalid.
    #[error("the header {name} {problem}")]
    InvalidHeader {
        /// The header.
        name: HeaderName,
        /// The problem, as the rest of a sentence.
        problem: &'static str,
    },
    /// The new stream would have expired already.
    #[error(
        "the header stream-expires-at names a time in the past: the time of the server is {now}; \
         check the clock of the client, or send Stream-TTL instead"
    )]
    ExpiresInThePast {
        /// The time of the server.
        now: String,
    },
    /// The value of a query parameter is invalid.
    #[error("the query parameter {name} {problem}")]
    InvalidQuery {
        /// The parameter.
        name: &'static str,
        /// The problem, as the rest of a sentence.
        problem: &'static str,
    },
    /// The end of a read is no position of the stream.
    #[error("the offset in the query parameter {name} {problem}: send one that the stream returned")]
    InvalidOffset {
        /// The parameter.
        name: &'static str,
        /// The problem, as the rest of a sentence.
        problem: &'static str,
    },
    /// The request has conditions, and the stream has no JSON.
    #[error(
        "the query parameter where needs a stream of the type application/json: search other streams with contains"
    )]
    NotJson,
    /// The attributes in a header or a body cannot be used.
    #[error("the attributes are invalid: {0}")]
    InvalidAttributes(#[from] InvalidAttributes),
    /// The attributes in a header exceed their limit.
    #[error("{}", Error::AttributesTooLarge)]
    AttributesTooLarge,
    /// The body of a request for a timer breaks a rule.
    #[error("the timer is invalid: {0}")]
    InvalidTimer(String),
    /// The change of a bucket names no setting.
    #[error("the request changes nothing: send each setting as a header, such as Bucket-Max-Streams: 100")]
    NoSetting,
    /// The append has no body and does not close the stream.
    #[error("the body is empty: send bytes, or Stream-Closed: true to close the stream")]
    EmptyBody,
    /// The body has no `Content-Type`.
    #[error("an append with a body needs a Content-Type: send that of the stream")]
    MissingContentType,
    /// The body is not valid JSON. If the stream is missing, closed or of another type, that error takes precedence.
    #[error("the body is not valid JSON: {0}")]
    InvalidJson(String),
    /// The body is an empty JSON array. The same errors as for [`ProtocolError::InvalidJson`] take precedence.
    #[error("the JSON array is empty: an append needs at least one message")]
    EmptyArray,
    /// A line of an append to many streams has not the right members.
    #[error("the line is no valid append: {0}")]
    InvalidLine(String),
    /// An earlier line for the same stream has failed; with `order=lines`, any earlier line.
    #[error("the server skipped this line, because an earlier line failed: resolve that line, then resend this line")]
    EarlierLineFailed,
    /// A line of an append to many streams exceeds [`LINE_BYTES_MAX`].
    #[error("the line is larger than {LINE_BYTES_MAX} bytes: send its messages as a plain append")]
    LineTooLarge,
    /// The body of an append to many streams is blank.
    #[error("the body is empty: send one JSON object for each append, each on its own line")]
    NoLines,
    /// It has more than [`LINES_MAX`].
    #[error("the body has more than {LINES_MAX} lines: nothing was applied, split it into several requests")]
    TooManyLines,
    /// A request of OTLP has neither of its encodings.
    #[error("OTLP needs the Content-Type application/x-protobuf or application/json; gRPC is not supported")]
    OtlpContentType,
    /// It cannot be read, or has nothing that can be stored.
    #[error("the request of OTLP is invalid: {0}")]
    InvalidOtlp(String),
    /// It exceeds a limit.
    #[error(
        "the request has more than 64 MiB, 100,000 records, 10,000 traces or 256 MiB as JSON: lower the exporter's \
         batch size, OTEL_BSP_MAX_EXPORT_BATCH_SIZE for spans or OTEL_BLRP_MAX_EXPORT_BATCH_SIZE for logs"
    )]
    OtlpTooLarge,
    /// There is no memory for its events.
    #[error("the gateway has no memory for this request at the moment: nothing was stored, send it again")]
    OtlpOverloaded,
    /// Its path is incomplete.
    #[error(
        "OTLP is at /<bucket>/__ds/otlp/v1/traces and /v1/logs: set OTEL_EXPORTER_OTLP_ENDPOINT to \
         <server>/<bucket>/__ds/otlp, to which the exporter adds the rest"
    )]
    OtlpPath,
    /// The request line and the headers exceed what the HTTP library reads.
    #[error("the URL and the headers exceed 64 KiB or 100 headers: shorten them, and follow many streams by a prefix")]
    HeadTooLarge,
    /// A `Range` begins after the end of a closed stream.
    #[error("the range lies beyond the {bytes} bytes of the stream")]
    RangeNotSatisfiable {
        /// The size of the stream.
        bytes: u64,
    },
    /// The body is larger than [`APPEND_BYTES_MAX`].
    #[error("the body is larger than {APPEND_BYTES_MAX} bytes: split it into several appends")]
    BodyTooLarge,
    /// The snapshot is larger than the gateway accepts.
    #[error("the snapshot is larger than {bytes_max} bytes: send a smaller one, or raise snapshot_bytes_max")]
    SnapshotTooLarge {
        /// The limit.
        bytes_max: u64,
    },
    /// The body does not match a digest header.
    #[error("the SHA-256 of the body differs from {0}: nothing was published, send the snapshot again")]
    DigestMismatch(HeaderName),
    /// The compression format of the body is not supported.
    #[error("Content-Encoding: {0} is not supported: send the body uncompressed, or use one of {CODINGS}")]
    UnsupportedEncoding(String),
    /// The compressed body is damaged.
    #[error(
        "the body is damaged or incomplete: it cannot be decoded as Content-Encoding: {0}, and nothing was applied"
    )]
    InvalidEncoding(String),
    /// The compressed body causes far more work than its content needs.
    #[error("the compressed body is many times larger than its content: send it uncompressed; nothing was applied")]
    WastefulEncoding,
    /// The body did not arrive in time.
    #[error("the body did not arrive in time: nothing was applied, send the request again")]
    BodyTimeout,
    /// The connection ended within the body.
    #[error("the connection ended within the body: nothing was applied, send the request again")]
    BodyIncomplete,
    /// The request exceeds a quota.
    #[error("{} is at its quota of {} {}: send the request again after Retry-After", .0.owner, .0.max, .0.unit)]
    QuotaExceeded(Quota),
    /// A subscription refuses the request, or its id is invalid.
    #[error(transparent)]
    Subscription(ursula_subscriptions::SubscriptionError),
    /// The chunked encoding is invalid.
    #[error("the body has invalid chunks or too large trailers: nothing was applied")]
    InvalidBody,
}

impl ProtocolError {
    /// A stable identifier for programs.
    pub fn code(&self) -> &'static str {
        match self {
            ProtocolError::HttpsRequired => "https_required",
            ProtocolError::NotFound | ProtocolError::OtlpPath => "not_found",
            ProtocolError::OtlpOverloaded => "overloaded",
            ProtocolError::InvalidPath => "invalid_path",
            ProtocolError::TokenMissing => "token_missing",
            ProtocolError::TokenRefused { code, .. } => code,
            ProtocolError::TokenKeysMissing => "token_keys_missing",
            ProtocolError::Forbidden { .. } | ProtocolError::ForkForbidden | ProtocolError::OutOfScope { .. } => {
                "forbidden"
            }
            ProtocolError::Cluster(error) => error.code(),
            ProtocolError::Name(_) => "invalid_name",
            ProtocolError::SnapshotPath | ProtocolError::FoldName => "invalid_name",
            ProtocolError::FoldNotFound => "fold_not_found",
            ProtocolError::FoldsLost => "history_damaged",
            ProtocolError::StateNotFound => "state_not_found",
            ProtocolError::ErasureNotFound => "erasure_not_found",
            ProtocolError::InvalidFold(_) => "invalid_fold",
            ProtocolError::FoldPrefixTaken { .. } => "fold_prefix_taken",
            ProtocolError::TooManyFolds => "too_many_folds",
            ProtocolError::FoldFailed { .. } => "fold_failed",
            ProtocolError::StateIncomplete(_) => "state_incomplete",
            ProtocolError::StateNotSaved(_) | ProtocolError::ReplacesState(_) => "state_not_saved",
            ProtocolError::ConfirmationRequired(_) => "confirmation_required",
            ProtocolError::StatePending => "state_pending",
            ProtocolError::Method { .. } => "method_not_allowed",
            ProtocolError::RepeatedHeader(_) => "repeated_header",
            ProtocolError::InvalidHeader { .. } | ProtocolError::ExpiresInThePast { .. } => "invalid_header",
            ProtocolError::InvalidQuery { .. } | ProtocolError::TwoTokens => "invalid_query",
            ProtocolError::OriginNotAllowed => "origin_not_allowed",
            ProtocolError::InvalidOffset { .. } => Error::OffsetInvalid.code(),
            ProtocolError::NotJson => "not_json",
            ProtocolError::InvalidAttributes(_) => "invalid_attributes",
            ProtocolError::AttributesTooLarge => Error::AttributesTooLarge.code(),
            ProtocolError::InvalidTimer(_) => "invalid_timer",
            ProtocolError::NoSetting => "missing_setting",
            ProtocolError::EmptyBody | ProtocolError::NoLines => "empty_body",
            ProtocolError::InvalidLine(_) => "invalid_line",
            ProtocolError::EarlierLineFailed => "earlier_line_failed",
            ProtocolError::LineTooLarge | ProtocolError::TooManyLines | ProtocolError::OtlpTooLarge => "body_too_large",
            ProtocolError::OtlpContentType => "unsupported_content_type",
            ProtocolError::InvalidOtlp(_) => "invalid_otlp",
            ProtocolError::MissingContentType => "missing_content_type",
            ProtocolError::InvalidJson(_) => "invalid_json",
            ProtocolError::EmptyArray => "empty_array",
            ProtocolError::RangeNotSatisfiable { .. } => "range_not_satisfiable",
            ProtocolError::HeadTooLarge => "head_too_large",
            ProtocolError::BodyTooLarge | ProtocolError::SnapshotTooLarge { .. } => "body_too_large",
            ProtocolError::DigestMismatch(_) => "digest_mismatch",
            ProtocolError::UnsupportedEncoding(_) => "unsupported_encoding",
            ProtocolError::InvalidEncoding(_) | ProtocolError::WastefulEncoding => "invalid_encoding",
            ProtocolError::BodyTimeout => "body_timeout",
            ProtocolError::BodyIncomplete => "body_incomplete",
            ProtocolError::QuotaExceeded(_) => "quota_exceeded",
            ProtocolError::Subscription(refusal) => refusal.code(),
            ProtocolError::InvalidBody => "invalid_body",
        }
    }

    /// Whether errors of the stream take precedence: a missing or closed stream, or another type.
    pub fn yields_to_stream_state(&self) -> bool {
        matches!(self, ProtocolError::InvalidJson(_) | ProtocolError::EmptyArray)
    }
}
