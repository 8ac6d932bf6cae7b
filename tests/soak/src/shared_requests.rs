//! Writers that send one line to each of some streams with every request, as fast as they are answered. Checks nothing:
//! it is a steady load, whose cost the simulation counts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::sleep;

use crate::client::{Client, Gateways, Request};

/// With two, a group has enough entries for its leader to call its load light.
const WRITERS: usize = 2;
const TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Counts the requests that were answered. Clones share the count.
#[derive(Clone, Default)]
pub struct SharedRequests(Arc<AtomicU64>);

impl SharedRequests {
    /// The bucket of the streams.
    pub const BUCKET: &str = "shared-requests";

    /// Runs until it is dropped.
    pub async fn run(self, gateways: Arc<Gateways>, streams: Vec<String>) {
        let mut client = Client::new(gateways.clone(), 0);
        let bucket = format!("/{}", SharedRequests::BUCKET);
        succeed(&mut client, &Request::new("PUT", &bucket)).await;
        for stream in &streams {
            let headers = [("Content-Type", "application/json")];
            succeed(&mut client, &Request { headers: &headers, ..Request::new("PUT", &format!("{bucket}/{stream}")) })
                .await;
        }

        let lines: Vec<String> =
            streams.iter().map(|stream| format!(r#"{{"stream":"{stream}","data":[1]}}"#)).collect();
        let mut writers = tokio::task::JoinSet::new();
        for _ in 0..WRITERS {
            writers.spawn(self.clone().write(gateways.clone(), lines.join("\n")));
        }
        writers.join_all().await;
    }

    /// The requests so far.
    pub fn answered(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    async fn write(self, gateways: Arc<Gateways>, body: String) {
        let mut client = Client::new(gateways, 0);
        let path = format!("/{}/__ds/append", SharedRequests::BUCKET);
        let headers = [("Content-Type", "application/x-ndjson")];

        loop {
            succeed(&mut client, &Request { method: "POST", path: &path, headers: &headers, body: body.as_bytes() })
                .await;
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
}

async fn succeed(client: &mut Client, request: &Request<'_>) {
    while !client.request(request, TIMEOUT).await.is_ok_and(|response| response.status < 300) {
        sleep(RETRY_PAUSE).await;
    }
}
