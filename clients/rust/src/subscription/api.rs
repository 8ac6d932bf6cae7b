//! The requests of a worker, and their bodies. None is retried: the caller knows how long a retry is useful.

use std::ops::Not;
use std::sync::Arc;

use http::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::info::Leases;
use crate::request::{Repeat, Request, Response, encoded};
use crate::transport::Silence;
use crate::{Client, Error, Offset};

/// Another worker has the lease, or there is nothing to do.
const IDLE: [&str; 2] = ["ALREADY_CLAIMED", "NO_PENDING_WORK"];

/// The requests of one worker.
pub(super) struct Api {
    pub(super) client: Client,
    pub(super) id: Arc<str>,
    worker: Arc<str>,
}

impl Api {
    pub(super) fn new(client: &Client, id: Arc<str>, worker: Arc<str>) -> Api {
        Api { client: client.without_retries(), id, worker }
    }

    /// The leases for up to this number of streams; none if there is no work for this worker.
    pub(super) async fn claim(&self, streams: usize) -> Result<Vec<Claim>, Error> {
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
    pub(super) async fn overtake_claim(&self) {
        let hedger = self.client.transport().hedger();
        let mut silence = Silence::begin();
        silence.reaches(|| hedger.delay()).await;
        hedger.permit(silence.since).await;
        // The next claim reports any error.
        let _ = self.renew(&[]).await;
    }

    /// A long poll that says whether there is unclaimed work.
    pub(super) async fn wait(&self) -> Result<bool, Error> {
        let WaitBody { has_work } = parsed(&self.post("wait", &json!({})).await?)?;
        Ok(has_work)
    }

    /// Renews or ends leases, and returns a result for each.
    pub(super) async fn renew(&self, reports: &[Report]) -> Result<Vec<Result<Accepted, Error>>, Error> {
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
pub(super) struct Claim {
    pub(super) wake_id: String,
    pub(super) generation: u64,
    pub(super) token: String,
    pub(super) streams: Vec<Link>,
    pub(super) lease_ttl_ms: u32,
    #[serde(default)]
    pub(super) leases: Leases,
    #[serde(default)]
    further: Vec<Claim>,
}

/// A linked stream. Its events between the offsets are pending.
#[derive(Clone, Deserialize)]
pub(super) struct Link {
    pub(super) path: String,
    pub(super) acked_offset: Offset,
    pub(super) tail_offset: Offset,
    pub(super) has_pending: bool,
    /// Of the first pending event.
    pub(super) attempt: u32,
    /// Empty for a stream that is gone, which has no pending events.
    #[serde(default)]
    pub(super) producer_id: String,
}

/// What a worker tells the server about one lease.
#[derive(Clone, Serialize)]
pub(super) struct Report {
    pub(super) token: String,
    pub(super) wake_id: String,
    pub(super) generation: u64,
    pub(super) acks: Vec<Ack>,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) done: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) stopped: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) failed: Vec<Failure>,
}

#[derive(Clone, Serialize)]
pub(super) struct Ack {
    pub(super) stream: String,
    pub(super) offset: Offset,
}

/// An attempt on the first event of a stream that is not acknowledged.
#[derive(Clone, Serialize)]
pub(super) struct Failure {
    pub(super) stream: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) retry_after_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reason: Option<String>,
}

/// The answer to a [`Report`] that was applied.
#[derive(Clone)]
pub(super) struct Accepted {
    pub(super) token: Option<String>,
    pub(super) next_wake: bool,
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

pub(super) async fn path(client: &Client, id: &str) -> Result<String, Error> {
    Ok(format!("{}/__ds/subscriptions/{}", client.bucket_path().await?, encoded(id)))
}

pub(super) fn json_request(method: Method, path: String, content: &Value) -> Request {
    let mut request = Request::new(method, path, Repeat::Idempotent);
    request.headers.push(("content-type", "application/json".to_owned()));
    request.body = content.to_string().into();
    request
}

pub(super) fn parsed<T: DeserializeOwned>(response: &Response) -> Result<T, Error> {
    let wrong = |error| Error::malformed(format!("the server did not answer as a subscription does: {error}"));
    serde_json::from_slice(&response.body).map_err(wrong)
}
