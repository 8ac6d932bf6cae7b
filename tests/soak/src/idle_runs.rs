//! Quiet runs with idle timers, as the modules for frameworks set them. Living writers renew theirs and never give up;
//! one writer is dead. The caller injects faults, and judges the [`IdleReport`].

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;
use ursula_tests::Response;

use crate::client::{Client, Gateways, Request};

/// Less than a third of the idle time.
const PATIENCE: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The runs. Clones share them.
#[derive(Clone, Default)]
pub struct IdleRuns(Arc<Mutex<IdleReport>>);

/// What the clients have seen.
#[derive(Debug, Default)]
pub struct IdleReport {
    /// The living runs with an acknowledged renewal, which proves that they were not marked before.
    pub renewed: BTreeSet<usize>,
    /// Whether the dead run is marked as failed; `None` until it has its timer.
    pub is_dead_marked: Option<bool>,
    /// The first refusal.
    pub violation: Option<String>,
}

impl IdleRuns {
    /// The idle time of the timers.
    pub const IDLE: Duration = Duration::from_secs(10);
    /// The number of living runs.
    pub const LIVING: usize = 4;

    /// The report so far.
    pub fn report(&self) -> MutexGuard<'_, IdleReport> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs until a request is refused.
    pub async fn run(self, gateways: Arc<Gateways>) {
        let mut tasks = JoinSet::new();
        for index in 0..IdleRuns::LIVING {
            tasks.spawn(self.clone().live(Client::new(gateways.clone(), index), index));
        }
        tasks.spawn(self.clone().watch_dead(Client::new(gateways, 0)));
        if let Some(Ok(Err(violation))) = tasks.join_next().await {
            self.report().violation = Some(violation);
        }
    }

    async fn live(self, mut client: Client, index: usize) -> Result<(), String> {
        let timer = begin(&mut client, &format!("idle/{index}")).await?;
        loop {
            let renewal = send(&mut client, &Request::new("POST", &timer)).await;
            renewal.map_err(|refusal| format!("a living run has lost its timer: {refusal}"))?;
            self.report().renewed.insert(index);
            sleep(IdleRuns::IDLE / 3).await;
        }
    }

    async fn watch_dead(self, mut client: Client) -> Result<(), String> {
        begin(&mut client, "idle/dead").await?;
        loop {
            let attributes = send(&mut client, &Request::new("GET", "/v1/stream/__ds/attributes/idle/dead")).await?;
            self.report().is_dead_marked = Some(attributes.text().contains("failed"));
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Creates a stream with its timer. Returns the path of the timer.
async fn begin(client: &mut Client, name: &str) -> Result<String, String> {
    let stream = format!("/v1/stream/{name}");
    let headers = [("Stream-Attributes", r#"{"status":"running"}"#)];
    send(client, &Request { headers: &headers, ..Request::new("PUT", &stream) }).await?;
    let timer = format!("/v1/stream/__ds/timers/{name}?id=alive");
    let idle_ms = IdleRuns::IDLE.as_millis() as u64;
    let body = json!({"idle_ms": idle_ms, "attributes": {"status": "failed"}, "while": {"status": "running"}});
    send(client, &Request { body: body.to_string().as_bytes(), ..Request::new("PUT", &timer) }).await?;
    Ok(timer)
}

/// Repeats a request until it succeeds, or is refused for good.
async fn send(client: &mut Client, request: &Request<'_>) -> Result<Response, String> {
    loop {
        if let Ok(response) = client.request(request, PATIENCE).await {
            match response.status {
                200..300 => return Ok(response),
                408 | 424 | 429 | 503 | 504 => client.turn(),
                status => return Err(format!("{} {}: {status} {}", request.method, request.path, response.text())),
            }
        }
        sleep(RETRY_PAUSE).await;
    }
}
