//! Follows each request of a tenant to the last byte of its response: counts its traffic, and explains it if it was slow.
//! That also happens if its client leaves, which is how the slowest requests end.

mod body;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::body::Body;
use http::{Response, StatusCode};
use http_body::Body as _;
use http_body_util::BodyExt;
use tracing::{Level, event};
use ursula_common::Clock;
use ursula_common::verb::Traffic;
use ursula_proto::v1::{PhaseTime, SlowRequest};
use ursula_protocol::status_number;

use crate::http::failures::{FailureLog, RequestInfo};
use crate::http::requests::Operation;
use crate::live::outlet::Outlet;
use crate::metrics::Metrics;
use crate::services::traffic::{Account, TrafficMeter};
use crate::timing::{Phase, Stopwatch};
use body::ObservedBody;

/// A body up to this size counts with the size that it announces. Watching it would cost an allocation.
const SMALL_BODY_BYTES: u64 = 16 << 10;

/// Where the observations of a gateway go.
pub(crate) struct Observer {
    pub(crate) traffic: Arc<TrafficMeter>,
    /// The setting `slow_request_ms`.
    pub(crate) slow_after: Duration,
    pub(crate) log: FailureLog,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
}

/// What is known of a request so far.
pub(crate) struct Observed {
    pub(crate) info: RequestInfo,
    pub(crate) operation: Operation,
    pub(crate) stopwatch: Stopwatch,
    /// `None` if the request counts for no bucket.
    pub(crate) account: Option<Account>,
    /// Whether no token has admitted it, so that only its success shows it to be the tenant's.
    pub(crate) needs_success: bool,
    /// Whether it may wait for new events.
    pub(crate) is_live: bool,
    received: Received,
    status: Option<StatusCode>,
    sent_bytes: u64,
}

enum Received {
    Announced(u64),
    Counted(Arc<AtomicU64>),
}

/// A request without a response yet. Dropping it ends the observation.
pub(crate) struct Observation<'a> {
    observer: &'a Arc<Observer>,
    /// `None` once the response has it.
    observed: Option<Observed>,
}

impl Observed {
    /// A request that counts for no bucket yet.
    pub(crate) fn new(info: RequestInfo, operation: Operation, stopwatch: Stopwatch) -> Observed {
        Observed {
            info,
            operation,
            stopwatch,
            account: None,
            needs_success: false,
            is_live: false,
            received: Received::Announced(0),
            status: None,
            sent_bytes: 0,
        }
    }

    /// What a wait counts as that does not say what it is for.
    pub(crate) fn unnamed_phase(&self) -> Option<Phase> {
        self.is_live.then_some(Phase::Idle)
    }

    /// Counts the body of the request.
    pub(crate) fn receive(&mut self, body: Body) -> Body {
        if let Some(bytes) = small_size(&body) {
            self.received = Received::Announced(bytes);
            return body;
        }

        let received = Arc::new(AtomicU64::new(0));
        self.received = Received::Counted(received.clone());
        Body::new(body.inspect_frame(move |frame| {
            received.fetch_add(frame.data_ref().map_or(0, |data| data.len() as u64), Ordering::Relaxed);
        }))
    }

    fn received_bytes(&self) -> u64 {
        match &self.received {
            Received::Announced(bytes) => *bytes,
            Received::Counted(bytes) => bytes.load(Ordering::Relaxed),
        }
    }

    /// Strangers must not add to the invoice of a tenant.
    fn counted_account(&self) -> Option<&Account> {
        let has_succeeded = self.status.is_some_and(|status| status.is_success());
        self.account.as_ref().filter(|_| has_succeeded || !self.needs_success)
    }
}

impl<'a> Observation<'a> {
    pub(crate) fn new(observer: &'a Arc<Observer>, observed: Observed) -> Observation<'a> {
        Observation { observer, observed: Some(observed) }
    }

    pub(crate) fn observed(&mut self) -> &mut Observed {
        self.observed.as_mut().expect("invariant: only the response takes it")
    }

    /// Counts the request, and follows the body of its response unless that is small. `took` is the time so far.
    pub(crate) fn respond(&mut self, response: &mut Response<Body>, took: Duration, outlet: Option<Outlet>) {
        let observer = self.observer;
        let observed = self.observed();
        let small_size = if observed.info.is_head() { Some(0) } else { small_size(response.body()) };

        observed.status = Some(response.status());
        observed.sent_bytes = small_size.unwrap_or(0);
        observer.count(observed);

        if small_size.is_some() {
            observer.explain(observed, took);
        } else if let Some(account) = observed.counted_account().cloned()
            && let Some(observed) = self.observed.take()
        {
            let body = std::mem::take(response.body_mut());
            *response.body_mut() = Body::new(ObservedBody::new(body, observer.clone(), observed, account, outlet));
        }
    }
}

impl Drop for Observation<'_> {
    fn drop(&mut self) {
        if let Some(observed) = self.observed.as_mut().filter(|observed| observed.status.is_none()) {
            let took = observed.stopwatch.read();
            self.observer.count(observed);
            self.observer.explain(observed, took);
        }
    }
}

impl Observer {
    fn count(&self, observed: &Observed) {
        let Some(account) = observed.counted_account() else { return };

        let traffic =
            Traffic { requests: 1, received_bytes: observed.received_bytes(), sent_bytes: observed.sent_bytes };
        self.traffic.count(account, traffic);
    }

    /// Logs and reports a slow request. The level `debug` has a line for each request with an id.
    #[inline]
    fn explain(&self, observed: &Observed, took: Duration) {
        let is_slow = took >= self.slow_after && took - observed.stopwatch.times().of(Phase::Idle) >= self.slow_after;

        if (is_slow || observed.info.has_id())
            && let Some(account) = observed.counted_account()
        {
            self.describe(observed, account, is_slow);
        }
    }

    #[cold]
    fn describe(&self, observed: &Observed, account: &Account, is_slow: bool) {
        if !is_slow && !tracing::enabled!(Level::DEBUG) {
            return;
        }

        let phases = observed.stopwatch.times().named();
        let phases = phases.map(|(name, time)| PhaseTime { name: name.to_owned(), ms: time.as_millis() as u64 });
        let request = SlowRequest {
            time_ms: self.clock.system_time().0,
            bucket: account.bucket.to_string(),
            stream: account.stream.as_ref().map(ToString::to_string),
            operation: observed.operation.name().to_owned(),
            status: observed.status.map(|status| status_number(status).into()),
            received_bytes: observed.received_bytes(),
            sent_bytes: observed.sent_bytes,
            phases: phases.filter(|phase| phase.ms > 0).collect(),
            request_id: observed.info.id().map(str::to_owned),
        };

        // The level of a line must be a constant. Text of clients is quoted, so that it cannot look like another field.
        macro_rules! log {
            ($level:expr, $left_out:expr, $message:literal) => {
                event!(
                    $level,
                    bucket = request.bucket,
                    stream = request.stream.as_ref().map(debug),
                    operation = request.operation,
                    status = request.status,
                    received_bytes = request.received_bytes,
                    sent_bytes = request.sent_bytes,
                    took_ms = request.phases.iter().map(|phase| phase.ms).sum::<u64>(),
                    phases_ms = phases_text(&request.phases),
                    request_id = request.request_id.as_ref().map(debug),
                    client = observed.info.client().map(display),
                    left_out = $left_out,
                    $message
                )
            };
        }
        if !is_slow {
            return log!(Level::DEBUG, None::<u64>, "a request was answered");
        }

        if let Some(left_out) = self.log.line() {
            log!(Level::WARN, left_out, "a request was slow");
        }
        self.metrics.slow_requests.increment(1);
        self.traffic.note_slow(request);
    }
}

fn phases_text(phases: &[PhaseTime]) -> String {
    Vec::from_iter(phases.iter().map(|PhaseTime { name, ms }| format!("{name} {ms}"))).join(", ")
}

fn small_size(body: &Body) -> Option<u64> {
    body.size_hint().exact().filter(|bytes| *bytes <= SMALL_BODY_BYTES)
}
