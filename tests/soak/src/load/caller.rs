//! A client that repeats requests, and waits for each response of a gateway.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use ursula_tests::Response;

use crate::client::{Client, Failure, Request};
use crate::load::Shared;
use crate::load::features::expect;
use crate::model::fail;
use crate::violation::{Violation, ViolationKind};

/// Longer than a gateway works on a request.
const PATIENCE: Duration = Duration::from_secs(40);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Caller {
    pub(super) shared: Arc<Shared>,
    client: Client,
}

impl Caller {
    /// Starts at gateway `at`.
    pub(super) fn new(shared: &Arc<Shared>, at: usize) -> Caller {
        Caller { shared: shared.clone(), client: shared.client(at) }
    }

    /// Changes to the next gateway.
    pub(super) fn turn(&mut self) {
        self.client.turn();
    }

    /// Repeats a request until its response is not temporary, and checks the status. Also returns whether all earlier copies
    /// were certainly not applied.
    pub(super) async fn send(
        &mut self,
        request: &Request<'_>,
        statuses: &[u16],
    ) -> Result<(Response, bool), Violation> {
        let (mut is_clean, end) = (true, Instant::now() + self.shared.options.outage_max());
        let place = || format!("{} {}", request.method, request.path);
        loop {
            let last = match self.client.request(request, PATIENCE).await {
                Ok(response) if matches!(response.status, 408 | 429 | 503 | 504) => {
                    is_clean &= response.status != 504;
                    self.client.turn();
                    response.text()
                }
                Ok(response) => {
                    expect(&response, statuses).map_err(|violation| violation.seen(place()))?;
                    return Ok((response, is_clean));
                }
                Err(failure) => {
                    is_clean &= matches!(failure, Failure::NotSent);
                    format!("{failure:?}")
                }
            };
            if Instant::now() > end {
                return fail(ViolationKind::Unexpected, format!("{} never succeeds: {last}", place()));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Sends a `GET` once, whatever becomes of it.
    pub(super) async fn try_get(&mut self, path: &str) -> Option<Response> {
        self.client.request(&Request::new("GET", path), PATIENCE).await.ok()
    }

    pub(super) async fn get(&mut self, path: &str, statuses: &[u16]) -> Result<Response, Violation> {
        Ok(self.send(&Request::new("GET", path), statuses).await?.0)
    }
}
