//! When a response with events is silent for too long, and when it ends.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep_until};
use ursula_protocol::sse::{self, Heartbeat};

use crate::app::App;
use crate::cluster::Contact;
use crate::http::access::{Admission, Ended};

/// Average interval between the ends of event streams when the gateway stops.
pub(in crate::http::handlers) const LEAVE_SPACING: Duration = Duration::from_micros(100);
/// How long event streams last at a gateway that reaches no quorum. If they ended at once, clients would spin.
const CUT_OFF_LIFETIME: Duration = Duration::from_secs(1);
/// Interval of announced heartbeats while events flow,
const ACTIVE_INTERVAL: Duration = Duration::from_millis(500);
/// and the time without an event after which the usual interval applies again.
const IDLE_AFTER: Duration = Duration::from_secs(5);

/// The heartbeat and the end of one response.
pub(in crate::http::handlers) struct Timers {
    gateway: Arc<App>,
    draining: watch::Receiver<bool>,
    contact: watch::Receiver<Contact>,
    /// Whether `ends_at` was set because the gateway stops, or its contact has changed.
    is_leaving: bool,
    /// What was announced last, if the client wants that.
    heartbeat: Option<Heartbeat>,
    news_at: Instant,
    silent_since: Instant,
    ends_at: Instant,
    admission: Admission,
    timer: Pin<Box<Sleep>>,
}

/// What is due after [`Timers::interrupted`].
pub(in crate::http::handlers) enum Due {
    Nothing,
    Heartbeat,
    /// The response ends, perhaps with a last event.
    End(Option<Bytes>),
}

impl Timers {
    /// Starts now. The response ends with the admission.
    pub(in crate::http::handlers) fn new(
        gateway: &Arc<App>,
        admission: Admission,
        heartbeat: Option<Heartbeat>,
    ) -> Timers {
        let mut contact = gateway.cluster.contact_changes();
        let lifetime = match *contact.borrow_and_update() {
            Contact::Quorum => gateway.config.sse_lifetime(),
            Contact::Minority | Contact::Lost => CUT_OFF_LIFETIME,
        };
        let lifetime = lifetime.mul_f64(rand::random_range(0.9..=1.1));
        let now = Instant::now();
        let ends_at = admission.expires_at().map_or(now + lifetime, |expires_at| expires_at.min(now + lifetime));
        let mut timers = Timers {
            gateway: gateway.clone(),
            draining: gateway.draining.subscribe(),
            contact,
            is_leaving: false,
            heartbeat,
            news_at: now,
            silent_since: now,
            ends_at,
            admission,
            timer: Box::pin(sleep_until(ends_at)),
        };
        timers.set_timer();
        timers
    }

    /// The current interval of heartbeats.
    pub(in crate::http::handlers) fn interval(&self) -> Duration {
        let usual = self.gateway.config.sse_heartbeat();
        if self.heartbeat == Some(Heartbeat::Active) { usual.min(ACTIVE_INTERVAL) } else { usual }
    }

    /// Whether the next event changes the interval.
    pub(in crate::http::handlers) fn will_announce(&self) -> bool {
        self.heartbeat == Some(Heartbeat::Idle)
    }

    /// Notes that the client receives something. Returns the interval to announce with it, if that changes.
    pub(in crate::http::handlers) fn sent(&mut self, has_news: bool) -> Option<Duration> {
        let now = Instant::now();
        self.silent_since = now;
        if has_news {
            self.news_at = now;
        }
        let next = match self.heartbeat? {
            Heartbeat::Idle if has_news => Heartbeat::Active,
            Heartbeat::Active if now >= self.news_at + IDLE_AFTER => Heartbeat::Idle,
            Heartbeat::Idle | Heartbeat::Active => return None,
        };
        self.heartbeat = Some(next);
        self.set_timer();
        Some(self.interval())
    }

    /// Notes when the client last received an event.
    pub(in crate::http::handlers) fn sent_news_at(&mut self, time: Instant) {
        self.silent_since = time;
        self.news_at = time;
    }

    /// Returns when something may be due.
    pub(in crate::http::handlers) async fn interrupted(&mut self) {
        let leave_within = tokio::select! {
            () = self.timer.as_mut() => return,
            () = self.admission.changed() => return,
            _ = self.draining.wait_for(|draining| *draining), if !self.is_leaving => self.gateway.config.drain_timeout() / 2,
            _ = self.contact.changed(), if !self.is_leaving => CUT_OFF_LIFETIME,
        };
        // Every event was followed by its position, so the client resumes at another gateway.
        let readers = self.gateway.draining.receiver_count() as u32;
        let all = (LEAVE_SPACING * readers).min(leave_within);
        self.is_leaving = true;
        self.ends_at = self.ends_at.min(Instant::now() + all.mul_f64(rand::random()));
    }

    fn set_timer(&mut self) {
        let next = self.ends_at.min(self.silent_since + self.interval());
        self.timer.as_mut().reset(next);
    }

    /// What is due now.
    pub(in crate::http::handlers) fn due(&mut self) -> Due {
        let now = Instant::now();
        match self.refusal() {
            Some(last) => return Due::End(Some(last)),
            None if now >= self.ends_at => return Due::End(None),
            None => {}
        }
        let is_silent = now.duration_since(self.silent_since) >= self.interval();
        if is_silent {
            self.silent_since = now;
        }
        self.set_timer();
        if is_silent { Due::Heartbeat } else { Due::Nothing }
    }

    /// The last bytes of the response if the admission of the client has ended.
    pub(in crate::http::handlers) fn refusal(&mut self) -> Option<Bytes> {
        Some(match self.admission.ended()? {
            Ended::Expired(refusal) => sse::refused(&refusal),
            // Clients reconnect, and get a new token after the status 401. They would give up after an `error` event.
            Ended::Withdrawn(_) => sse::HEARTBEAT,
        })
    }
}
