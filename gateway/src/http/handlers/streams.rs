//! Handlers of streams: create, append, close, trim, delete and describe.

use axum::body::Body;
use http::request::Parts;
use http_body::Body as _;
use ursula_common::error::Retry;
use ursula_common::verb::{Created, Op, OpResult, Reply, Trim};
use ursula_common::{Check, ClientOffset, ContentType, Error, StreamKey};
use ursula_protocol::fold::chosen;
use ursula_protocol::{self as protocol, AppendParts, CreateParts, ProtocolError, respond};

use super::answer::{Answer, HandlerError, changed_if, location};
use super::appender::{self, Arrival, prepare_creation};
use super::upload::{self, Upload, read_body};
use crate::app::App;
use crate::http::access::Caller;

pub(super) async fn append(gateway: &App, parts: AppendParts, head: &Parts, body: Body) -> Answer {
    let Upload { bytes, reserved: _reserved } = read_body(gateway, &parts.key.bucket, head, body).await?;
    let stored = match parts.store(bytes) {
        Ok(stored) => stored,
        Err(rejection) => return Err(Box::pin(refuse(gateway, &parts, rejection)).await),
    };
    let stored = appender::submit(gateway, &parts.into_op(stored), Arrival::AnyOrder).await?;
    Ok(respond::appended(&stored.reply, stored.context, &head.headers))
}

/// Errors of the stream take precedence over errors of the body.
async fn refuse(gateway: &App, parts: &AppendParts, rejection: ProtocolError) -> HandlerError {
    if !rejection.yields_to_stream_state() {
        return rejection.into();
    }
    match gateway.cluster.describe(&parts.key).await {
        Err(error) => error.into(),
        Ok(info) if info.closed => Error::StreamClosed { tail: info.show(info.tail), producer: None }.into(),
        Ok(info) if !same_type(parts.content_type.as_ref(), &info.content_type) => {
            Error::ContentTypeMismatch { expected: info.content_type }.into()
        }
        Ok(_) => rejection.into(),
    }
}

fn same_type(sent: Option<&ContentType>, expected: &ContentType) -> bool {
    sent.is_some_and(|sent| sent.same_media_type(expected))
}

pub(super) async fn create(gateway: &App, mut parts: CreateParts, caller: &Caller, head: &Parts, body: Body) -> Answer {
    let lifetime = parts.check_lifetime(gateway.clock.system_time());
    let Upload { bytes, reserved: _reserved } = read_body(gateway, &parts.key.bucket, head, body).await?;
    lifetime?;
    if let Some(source) = parts.needs_source_type(&bytes) {
        let info = gateway.cluster.describe(source).await.map_err(|error| match error {
            Error::StreamNotFound | Error::BucketNotFound => Error::ForkSourceNotFound,
            Error::StreamGone => Error::ForkSourceGone,
            error => error,
        })?;
        parts.set_content_type(info.content_type);
    }
    if let Some((source, offset)) = parts.fork_offset() {
        Box::pin(check_fork_offset(gateway, source, offset)).await?;
    }
    let stored = parts.store(bytes)?;
    let fold = parts.fold.clone();
    prepare_creation(gateway, &mut parts).await?;
    let op = parts.into_op(stored);
    // Storage nodes compare all settings of an existing stream except its fold.
    let has_other_fold =
        |found: &Created| fold.as_ref().is_some_and(|fold| chosen(&found.content_type) != Some(fold.as_str()));
    let reply = match submit_create(gateway, &op).await {
        Ok(Reply::Created(found)) if has_other_fold(&found) => {
            Err(Error::StreamExists { tail: found.end(), closed: found.closed })
        }
        reply => reply,
    };
    match reply {
        Ok(Reply::Created(created)) => {
            let mut response = respond::created(&created, location(gateway, head));
            protocol::attributes::confirm(&head.headers, created.new, response.headers_mut());
            Ok(changed_if(created.new, response))
        }
        Ok(_) => Err(HandlerError::unexpected_reply()),
        Err(error @ Error::StreamExists { .. }) => {
            let Op::Create(create) = op else { return Err(error.into()) };
            Err(HandlerError::from(match gateway.cluster.describe(&create.key).await {
                Err(Error::StreamGone) => {
                    let mut forks = gateway.cluster.list_forks(&create.key).await.unwrap_or_default();
                    forks.retain(|fork| caller.may_read(fork));
                    protocol::name_reserved(&error, &forks)
                }
                found => {
                    let may_name_source =
                        found.iter().flat_map(|info| &info.fork).all(|fork| caller.may_read(&fork.source));
                    protocol::stream_exists(&error, &create, found.ok().filter(|_| may_name_source).as_ref())
                }
            }))
        }
        Err(error) => Err(error.into()),
    }
}

/// Refuses the offset of another stream. Without a source the op decides, because the fork may exist already.
async fn check_fork_offset(gateway: &App, source: &StreamKey, offset: ClientOffset) -> Result<(), Error> {
    match gateway.cluster.describe(source).await {
        Ok(info) if !info.lineage.accepts(offset) => Err(Error::ForkOffsetInvalid { tail: info.show(info.tail) }),
        Ok(_) | Err(Error::StreamNotFound | Error::StreamGone | Error::BucketNotFound) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Creates a stream. A fork gets the state of its source, too.
async fn submit_create(gateway: &App, op: &Op) -> OpResult {
    let copy = match op {
        Op::Create(create) if create.fork.is_some() => {
            Box::pin(gateway.cluster.prefetch_cut(op)).await;
            Box::pin(gateway.folds.before_fork(create)).await?
        }
        _ => None,
    };
    let reply = gateway.cluster.submit(op).await;
    let may_exist = reply.as_ref().err().is_none_or(|error| error.retry() == Retry::OnlyIfIdempotent);
    if let Some(copy) = copy.filter(|_| may_exist) {
        Box::pin(gateway.folds.after_fork(copy)).await;
    }
    reply
}

/// Refuses a request with a body. The connection stays open if a body of known length could be skipped.
pub(super) async fn require_no_body(
    gateway: &App,
    head: &Parts,
    body: Body,
    refusal: fn() -> ProtocolError,
) -> Result<(), HandlerError> {
    let announced = body.size_hint().lower().min(upload::SKIPPED_BYTES_MAX as u64) as usize;
    let is_skipped = upload::skip_at_most(announced, &head.headers, body, gateway.config.body_timeout()).await;
    let refusal = || HandlerError::from(refusal());

    match (is_skipped, announced) {
        (true, 0) => Ok(()),
        (true, _) => Err(refusal()),
        (false, _) => Err(refusal().closing()),
    }
}

pub(super) async fn delete(gateway: &App, key: StreamKey, head: &Parts, body: Body) -> Answer {
    require_no_body(gateway, head, body, ursula_protocol::delete_with_body).await?;

    gateway.cluster.submit(&Op::Delete(key)).await?;
    Ok(respond::deleted())
}

pub(super) async fn trim(gateway: &App, trim: Trim, check: Check, head: &Parts, body: Body) -> Answer {
    require_no_body(gateway, head, body, ursula_protocol::delete_with_body).await?;

    let may_lose_state = ursula_protocol::fold::may_lose_state(head.uri.query())?;
    let info = gateway.cluster.describe(&trim.key).await?;
    info.accept(ClientOffset { at: trim.to, check })?;

    let op = Op::Trim(trim.clone());
    Box::pin(gateway.cluster.prefetch_cut(&op)).await;
    Box::pin(gateway.folds.before_trim(&trim.key, trim.to, may_lose_state)).await?;
    match gateway.cluster.submit(&op).await? {
        Reply::Trimmed(earliest) => Ok(respond::trimmed(info.show(earliest))),
        _ => Err(HandlerError::unexpected_reply()),
    }
}

pub(super) async fn head(gateway: &App, key: StreamKey, caller: &Caller, head: &Parts) -> Answer {
    let info = gateway.cluster.describe(&key).await?;
    let group = gateway.cluster.group_of(&key).await?;
    let mut response = respond::head(&info, group, &head.uri, &head.headers);
    respond::add_history(response.headers_mut(), &info, |source| caller.may_name(source));
    Ok(response)
}
