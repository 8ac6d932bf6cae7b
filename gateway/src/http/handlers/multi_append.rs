//! The handler of a request that appends to many streams. Each line has the permissions, the quotas, the audit and the metrics of a
//! plain append.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::Response;
use http::request::Parts;
use tokio::time::{Instant, timeout};
use ursula_common::verb::Reply;
use ursula_common::{Error, Offset};
use ursula_protocol::multi_append::{Line, MultiAppendParts, Outcome, Results};
use ursula_protocol::{
    self as protocol, AppendOp, CreateParts, ErrorCode, ProtocolError, Request, StoredBody, respond,
};
use ursula_tokens::Permission;

use super::answer::{Answer, HandlerError};
use super::streams;
use super::upload::read_body;
use crate::app::App;
use crate::http::access::Caller;
use crate::http::audit::AuditLine;
use crate::http::failures::RequestInfo;
use crate::http::quotas::RequestQuotas;
use crate::http::requests::Operation;

/// What the lines of one request share.
pub(super) struct Shared<'a> {
    pub(super) gateway: &'a Arc<App>,
    pub(super) caller: &'a Caller,
    pub(super) head: &'a Parts,
}

/// What became of a line, and whether it has created its stream.
type Finished = (Outcome, bool);

pub(super) async fn serve(
    gateway: &Arc<App>,
    parts: MultiAppendParts,
    caller: &Caller,
    head: &Parts,
    body: Body,
) -> Answer {
    let (since, shared) = (Instant::now(), &Shared { gateway, caller, head });
    let upload = read_body(gateway, &parts.bucket, head, body).await?;
    let lines = parts.lines(&upload.bytes)?;
    let mut results: Vec<(usize, Option<Finished>)> = Vec::with_capacity(lines.len());
    // All ops are submitted in one poll, so those of a group share a frame and an entry.
    let mut pending = FuturesUnordered::new();
    for (index, (number, line)) in lines.into_iter().enumerate() {
        let refusal = match line.and_then(|line| shared.admit(line, index == 0)) {
            Ok(line) => {
                pending.push(async move { (index, shared.apply(line).await) });
                None
            }
            Err(rejection) => Some((answered(protocol::rejection(&rejection)), false)),
        };
        results.push((number, refusal));
    }
    let collect = async {
        while let Some((index, finished)) = pending.next().await {
            results[index].1 = Some(finished);
        }
    };
    match parts.wait {
        // The ops of the other lines go on.
        Some(wait) => timeout(wait, collect).await.unwrap_or_default(),
        None => collect.await,
    }
    Ok(shared.respond(results, since))
}

impl Shared<'_> {
    pub(super) fn permit(&self, line: &Line) -> Result<(), ProtocolError> {
        let permit = |permission| {
            let permitted = self.caller.permit_on_stream(permission, &line.append.key);
            permitted.inspect_err(|refusal| self.gateway.metrics.access_refused(refusal.code()))
        };
        permit(Permission::Append)?;
        line.create.iter().try_for_each(|_| permit(Permission::Create))
    }

    /// Checks the permissions and the quotas of a line. The request itself has paid for the first one.
    fn admit(&self, line: Line, is_first: bool) -> Result<Line, ProtocolError> {
        self.permit(&line)?;
        if let Some(quotas) = self.head.extensions.get::<RequestQuotas>() {
            quotas.refund_bytes(line.envelope_bytes as u64);
            if !is_first {
                quotas.take(false, false).map_err(ProtocolError::QuotaExceeded)?;
            }
        }
        Ok(line)
    }

    pub(super) async fn apply(&self, Line { append, data, create, .. }: Line) -> Finished {
        let is_created = match create {
            None => false,
            Some(create) => match Box::pin(self.create(*create, StoredBody::EMPTY)).await {
                Ok(is_created) => is_created,
                Err(refusal) => return (refusal, false),
            },
        };
        let line = append.closes().then(|| self.audit_line(&Request::Append(append.clone()))).flatten();
        let append = append.into_op(data);
        let outcome = match line {
            Some(line) => Box::pin(self.close(line, append)).await,
            None => submit(self.gateway, &append).await,
        };
        (outcome, is_created)
    }

    /// Returns whether the stream is new. One that exists stays as it is, whatever its settings, and does not get the body.
    pub(super) async fn create(&self, parts: CreateParts, body: StoredBody) -> Result<bool, Outcome> {
        let (line, gateway) = (self.audit_line(&Request::Create(parts.clone())), self.gateway.clone());
        let created =
            async move { create(&gateway, parts, body).await.unwrap_or_else(|HandlerError(refusal)| refusal) };
        let response = self.gateway.audit.record(line, created).await;
        let exists = ErrorCode(Error::StreamExists { tail: Offset::ZERO, closed: false }.code());
        match response.status().is_success() || response.extensions().get() == Some(&exists) {
            true => Ok(protocol::status_number(response.status()) == 201),
            false => Err(answered(response)),
        }
    }

    /// An append that closes its stream, and has a line in the audit log.
    async fn close(&self, line: Box<AuditLine>, append: AppendOp) -> Outcome {
        let gateway = self.gateway.clone();
        let closed = async move {
            match submit(&gateway, &append).await {
                Outcome::Appended(reply, context) => respond::appended(&reply, context, &Default::default()),
                Outcome::Answered(response) => *response,
            }
        };
        answered(self.gateway.audit.record(Some(line), closed).await)
    }

    fn audit_line(&self, request: &Request) -> Option<Box<AuditLine>> {
        let line = || AuditLine::of(request, &self.head.headers, self.caller, &self.info());
        self.gateway.config.has_audit_log().then(line).flatten()
    }

    fn info(&self) -> RequestInfo {
        RequestInfo::new(&self.gateway.trusted, self.head.extensions.get().copied(), self.head)
    }

    /// Counts each result as an append, so that rates and alerts are the same with plain appends. Logs the first failure.
    fn respond(&self, results: Vec<(usize, Option<Finished>)>, since: Instant) -> Response<Bytes> {
        let (mut body, mut failure, took) = (Results::with_capacity(results.len()), None, since.elapsed());
        for (number, finished) in results {
            let Some((outcome, is_created)) = finished else {
                self.gateway.metrics.late_lines.increment(1);
                continue;
            };
            self.gateway.metrics.answered(Operation::Append, outcome.status(), took);
            body.add(number, &outcome, is_created);
            if let Outcome::Answered(response) = outcome
                && protocol::is_own_failure(response.status())
            {
                failure.get_or_insert(response);
            }
        }
        drop(failure.map(|response| self.gateway.failures.note(self.info(), since, *response)));
        body.finish()
    }
}

async fn create(gateway: &App, mut parts: CreateParts, body: StoredBody) -> Answer {
    parts.check_lifetime(gateway.clock.now())?;
    streams::prepare_creation(gateway, &mut parts).await?;
    match gateway.cluster.submit(&parts.into_op(body)).await? {
        Reply::Created(created) => Ok(respond::created(&created, None)),
        _ => Err(HandlerError::unexpected_reply()),
    }
}

/// Unlike a plain append, this does not wait for earlier appends of its producer: a writer has one line in flight.
async fn submit(gateway: &App, append: &AppendOp) -> Outcome {
    match streams::count_append(gateway, append, gateway.cluster.submit(&append.op).await) {
        Ok(reply) => Outcome::Appended(reply, append.context),
        Err(response) => Outcome::Answered(response),
    }
}

fn answered(response: Response<Bytes>) -> Outcome {
    Outcome::Answered(Box::new(response))
}
