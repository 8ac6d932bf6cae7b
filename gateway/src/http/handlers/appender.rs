//! Creates streams and appends to them, with permissions, quotas and audit. Its results are typed: plain appends, lines
//! and OTLP only render them.

use std::sync::Arc;

use http::request::Parts;
use ursula_common::verb::{Op, OpResult, Reply};
use ursula_common::{BucketName, Error};
use ursula_protocol::multi_append::{Line, Outcome};
use ursula_protocol::{AppendOp, AppendParts, CreateParts, ProtocolError, Refusal, Request, Stored, StoredBody};
use ursula_tokens::Permission;

use super::producers;
use crate::app::App;
use crate::http::access::Caller;
use crate::http::audit::{AuditLine, Effect};
use crate::http::failures::RequestInfo;
use crate::http::quotas::RequestQuotas;

/// Appends for one request that names its streams in its body. A plain append is admitted by its head instead.
pub(super) struct Appender<'a> {
    pub(super) gateway: &'a Arc<App>,
    pub(super) caller: &'a Caller,
    pub(super) head: &'a Parts,
}

/// How the appends of a producer arrive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Arrival {
    /// A writer has one request with lines in flight.
    InOrder,
    /// An earlier append may be on its way over another connection.
    AnyOrder,
}

impl Appender<'_> {
    pub(super) fn permit(&self, line: &Line) -> Result<(), ProtocolError> {
        let permit = |permission| {
            let permitted = self.caller.permit_on_stream(permission, &line.append.key);
            permitted.inspect_err(|refusal| self.gateway.metrics.access_refused(refusal.code()))
        };
        permit(Permission::Append)?;
        if line.create.is_some() {
            permit(Permission::Create)?;
        }
        Ok(())
    }

    /// Checks the permissions and the quotas of a line. The request itself has paid for the first one.
    pub(super) fn admit(&self, line: &Line, is_first: bool) -> Result<(), ProtocolError> {
        self.permit(line)?;
        if let Some(quotas) = self.head.extensions.get::<RequestQuotas>() {
            quotas.refund_bytes(line.envelope_bytes as u64);
            if !is_first {
                quotas.take(false, false).map_err(ProtocolError::QuotaExceeded)?;
            }
        }
        Ok(())
    }

    /// Applies an admitted line by itself, with its creation and its lines in the audit log.
    pub(super) async fn apply(&self, Line { append, data, create, .. }: Line) -> Outcome {
        let created = match create {
            Some(create) => self.create(*create, StoredBody::EMPTY).await,
            None => Ok(false),
        };
        match created {
            Ok(is_created) => Outcome { result: self.append(append, data).await, is_created },
            Err(refusal) => Outcome::of(Err(refusal)),
        }
    }

    /// Returns whether the stream is new. One that exists stays as it is, whatever its settings, and does not get the
    /// body.
    pub(super) async fn create(&self, mut parts: CreateParts, body: StoredBody) -> Result<bool, Refusal> {
        let line = self.audit_line(&Request::Create(parts.clone()));
        let gateway = self.gateway.clone();
        let creation = async move {
            parts.check_lifetime(gateway.clock.system_time())?;
            prepare_creation(&gateway, &mut parts).await?;
            match gateway.cluster.submit(&parts.into_op(body)).await {
                Ok(Reply::Created(created)) => Ok(created.new),
                Err(Error::StreamExists { .. }) => Ok(false),
                Ok(_) => Err(Error::OutcomeUnknown.into()),
                Err(error) => Err(error.into()),
            }
        };
        let effect_of = |result: &Result<bool, Refusal>| match result {
            Ok(true) => Effect::Changed(None),
            Ok(false) => Effect::Unchanged,
            Err(refusal) => Effect::of(refusal),
        };
        self.gateway.audit.record(line, Box::pin(creation), effect_of).await
    }

    /// An append that closes its stream has a line in the audit log.
    async fn append(&self, parts: AppendParts, data: StoredBody) -> Result<Stored, Refusal> {
        let line = self.audit_line(&Request::Append(parts.clone()));
        let gateway = self.gateway.clone();
        let append = async move { submit(&gateway, &parts.into_op(data), Arrival::InOrder).await };
        let effect_of =
            |result: &Result<Stored, Refusal>| result.as_ref().map_or_else(Effect::of, |_| Effect::Changed(None));
        self.gateway.audit.record(line, append, effect_of).await
    }

    fn audit_line(&self, request: &Request) -> Option<Box<AuditLine>> {
        if !self.gateway.config.has_audit_log() {
            return None;
        }
        AuditLine::of(request, &self.head.headers, self.caller, &self.info())
    }

    pub(super) fn info(&self) -> RequestInfo {
        RequestInfo::new(&self.gateway.trusted, self.head.extensions.get().copied(), self.head)
    }
}

/// Stores and counts an admitted append.
pub(super) async fn submit(gateway: &App, append: &AppendOp, arrival: Arrival) -> Result<Stored, Refusal> {
    let mut answer = gateway.cluster.submit(&append.op).await;
    if arrival == Arrival::AnyOrder && producers::may_succeed_later(&append.op, &answer) {
        answer = Box::pin(producers::retry(gateway, &append.op, answer)).await;
    }
    conclude(gateway, append, answer)
}

/// Whether a line does more than to append.
pub(super) fn is_audited(line: &Line) -> bool {
    line.create.is_some() || line.append.closes()
}

/// Submits the appends of some lines together. `on_result` gets the position of each among them.
pub(super) async fn submit_all(
    gateway: &App,
    bucket: &BucketName,
    appends: &[(usize, AppendOp)],
    on_result: &(impl Fn(usize, OpResult) + Sync),
) {
    fn op_of((_, append): &(usize, AppendOp)) -> &Op {
        &append.op
    }

    gateway.cluster.submit_appends(bucket, appends.iter().map(op_of), on_result).await;
}

/// Counts an append that has its answer.
#[inline]
pub(super) fn conclude(gateway: &App, append: &AppendOp, answer: OpResult) -> Result<Stored, Refusal> {
    let reply = match answer {
        Ok(Reply::Appended(reply)) => reply,
        Ok(_) => return Err(Error::OutcomeUnknown.into()),
        Err(error) => return Err(Refusal::of_append(error, append.context)),
    };
    gateway.metrics.appends.increment(1);
    gateway.metrics.appended_bytes.increment(append.op.body_bytes() as u64);
    Ok(Stored { reply, context: append.context })
}

/// Checks the settings that depend on the cluster.
pub(super) async fn prepare_creation(gateway: &App, parts: &mut CreateParts) -> Result<(), Refusal> {
    if let Some(fold) = &parts.fold {
        gateway.folds.check_choice(&parts.key, fold).await?;
        parts.choose_fold()?;
    }
    Ok(())
}
