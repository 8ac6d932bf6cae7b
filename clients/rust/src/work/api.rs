//! The requests of a worker, and their bodies. None is retried: the caller knows how long a retry is useful.

use std::ops::Not;
use std::sync::Arc;

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::admin::subscription::{json_request, parsed, path};
use crate::transport::Silence;
use crate::transport::request::Response;
use crate::{Client, Error, Leases, Offset};

/// Another worker has the lease, or there is nothing to do.
const IDLE: [&str; 2] = ["ALREADY_CLAIMED", "NO_PENDING_WORK"];

/// The requests of one worker.
pub(crate) struct Api {
    pub(crate) client: Client,
    pub(crate) id: Arc<str>,
    worker: Arc<str>,
}

impl Api {
    pub(crate) fn new(client: &Client, id: Arc<str>, worker: Arc<str>) -> Api {
        Api { client: client.without_retries(), id, worker }
    }

    /// The leases for up to this number of streams; none if there is no work for this worker.
    pub(crate) async fn claim(&self, streams: usize) -> Result<Vec<Claim>, Error> {
        let mut content = json!({ "worker": *self.worker, "pending_only": true });
        if streams > 1 {
            content["max_streams"] = streams.into();
        }
        let mut first: Claim = match self.post("claim", &content).await {
            Err(error) if IDLE.iter().any(|code| error.has_code(code)) => return Ok(Vec::new()),
            response => parsed(&response?)?,
        };
        let mut claims = std::mem::take(&mut first.further);
        claims.insert(0, first);
        Ok(claims)
    }

    /// Completes when a claim that begins now is overdue, and a hedged request has looked for a working connection.
    pub(crate) async fn overtake_claim(&self) {
        let hedger = self.client.transport().hedger();
        let mut silence = Silence::begin();
        silence.reaches(|| hedger.delay()).await;
        hedger.permit(silence.since).await;
        // The next claim reports any error.
        let _ = self.renew(&[]).await;
    }

    /// A long poll that says whether there is unclaimed work.
    pub(crate) async fn wait(&self) -> Result<bool, Error> {
        let WaitBody { has_work } = parsed(&self.post("wait", &json!({})).await?)?;
        Ok(has_work)
    }

    /// Renews or ends leases, and returns a result for each.
    pub(crate) async fn renew(&self, reports: &[Report]) -> Result<Vec<Result<Accepted, Error>>, Error> {
        let RenewBody { leases, next_wake } = parsed(&self.post("renew", &json!({ "leases": reports })).await?)?;
        if leases.len() != reports.len() {
            return Err(Error::malformed("the server did not answer for each lease"));
        }
        let results = leases.into_iter().map(|lease| match lease.error {
            Some(LeaseError { code, message }) => Err(Error::reported(&code, message)),
            None => Ok(Accepted { token: lease.token, next_wake }),
        });
        Ok(results.collect())
    }

    async fn post(&self, action: &str, content: &Value) -> Result<Response, Error> {
        let path = path(&self.client, &self.id).await?;
        let request = json_request(Method::POST, format!("{path}/{action}"), content);
        let transport = match action {
            "wait" => self.client.transport().long_polling(),
            // A cancelled copy could take leases that nobody knows of.
            "claim" => self.client.transport().clone(),
            _ => self.client.transport().hedged(),
        };
        transport.send(&request).await
    }
}

/// What a worker has claimed.
#[derive(Deserialize)]
pub(crate) struct Claim {
    pub(crate) wake_id: String,
    pub(crate) generation: u64,
    pub(crate) token: String,
    pub(crate) streams: Vec<Link>,
    pub(crate) lease_ttl_ms: u32,
    #[serde(default)]
    pub(crate) leases: Leases,
    #[serde(default)]
    further: Vec<Claim>,
}

/// A linked stream. Its events between the offsets are pending.
#[derive(Clone, Deserialize)]
pub(crate) struct Link {
    pub(crate) path: String,
    pub(crate) acked_offset: Offset,
    pub(crate) tail_offset: Offset,
    pub(crate) has_pending: bool,
    /// Of the first pending event.
    pub(crate) attempt: u32,
    /// Empty for a stream that is gone, which has no pending events.
    #[serde(default)]
    pub(crate) producer_id: String,
}

/// What a worker tells the server about one lease.
#[derive(Clone, Serialize)]
pub(crate) struct Report {
    pub(crate) token: String,
    pub(crate) wake_id: String,
    pub(crate) generation: u64,
    pub(crate) acks: Vec<Ack>,
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) done: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) stopped: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) failed: Vec<Failure>,
}

#[derive(Clone, Serialize)]
pub(crate) struct Ack {
    pub(crate) stream: String,
    pub(crate) offset: Offset,
}

/// An attempt on the first event of a stream that is not acknowledged.
#[derive(Clone, Serialize)]
pub(crate) struct Failure {
    pub(crate) stream: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) retry_after_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

/// The answer to a [`Report`] that was applied.
#[derive(Clone)]
pub(crate) struct Accepted {
    pub(crate) token: Option<String>,
    pub(crate) next_wake: bool,
}

#[derive(Deserialize)]
struct WaitBody {
    has_work: bool,
}

#[derive(Deserialize)]
struct RenewBody {
    leases: Vec<LeaseBody>,
    next_wake: bool,
}

#[derive(Deserialize)]
struct LeaseBody {
    token: Option<String>,
    error: Option<LeaseError>,
}

#[derive(Deserialize)]
struct LeaseError {
    code: String,
    message: String,
}
