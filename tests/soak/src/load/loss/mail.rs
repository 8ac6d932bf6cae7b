//! A subscription that is used before and after a restore. Its cursors may be beyond the restored tails, and it must still
//! deliver every new message. If the restore has lost nothing, it continues exactly where it was.

use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::client::Request;
use crate::load::caller::Caller;
use crate::load::features::{JSON, parse};
use crate::load::{OUTAGE_MAX, Shared};
use crate::model::fail;
use crate::violation::{Violation, ViolationKind};

const ROOT: &str = "/v1/stream";
const SUBSCRIPTION: &str = "/v1/stream/__ds/subscriptions/mail";
const STREAMS: u64 = 3;
const PAUSE: Duration = Duration::from_millis(100);

/// The messages, which are numbers.
#[derive(Default)]
pub(crate) struct Mail {
    count: u64,
    /// Appended, and not yet delivered.
    owed: BTreeSet<u64>,
    /// Those whose acknowledgement the server has accepted.
    finished: BTreeSet<u64>,
}

struct Worker(Caller);

impl Shared {
    /// Appends and handles messages until the load stops. The last ones stay for the restored cluster.
    pub(crate) async fn run_mail(self: Arc<Self>) {
        let mut worker = Worker(Caller::new(&self, 1));
        let run = async {
            worker.set_up(&[200, 201]).await?;
            while !self.stops() {
                worker.work().await?;
                worker.append().await?;
                sleep(PAUSE).await;
            }
            Ok(())
        };
        self.findings.check("mail", run.await);
    }

    /// Checks the subscription in a restored cluster, which `is_complete` if everything was offloaded.
    pub(super) async fn judge_mail(self: &Arc<Self>, is_complete: bool) -> Result<(), Violation> {
        let mut worker = Worker(Caller::new(self, 1));
        if !is_complete {
            let mut mail = worker.mail();
            *mail = Mail { count: mail.count, ..Mail::default() };
        }
        worker.set_up(if is_complete { &[200] } else { &[200, 201] }).await?;
        for _ in 0..2 {
            worker.append().await?;
        }
        let end = Instant::now() + OUTAGE_MAX / 2;
        while !worker.mail().owed.is_empty() {
            if Instant::now() > end {
                return fail(ViolationKind::Lost, format!("the subscription never delivers {:?}", worker.mail().owed));
            }
            worker.work().await?;
            sleep(PAUSE).await;
        }
        self.checked.count("restored_subscriptions");
        Ok(())
    }
}

impl Worker {
    fn mail(&self) -> MutexGuard<'_, Mail> {
        self.0.shared.mail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn set_up(&mut self, statuses: &[u16]) -> Result<(), Violation> {
        let settings = json!({"type": "pull-wake", "pattern": "mail/*", "lease_ttl_ms": 1000, "wake_stream": "wakes"});
        let mut puts = vec![(format!("{ROOT}/wakes"), String::new()), (SUBSCRIPTION.to_owned(), settings.to_string())];
        puts.extend((0..STREAMS).map(|index| (format!("{ROOT}/mail/{index}"), String::new())));
        for (path, body) in puts {
            let request = Request { headers: &[JSON], body: body.as_bytes(), ..Request::new("PUT", &path) };
            self.0.send(&request, statuses).await?;
        }
        Ok(())
    }

    /// Appends a message to each stream.
    async fn append(&mut self) -> Result<(), Violation> {
        for index in 0..STREAMS {
            self.mail().count += 1;
            let number = self.mail().count;
            let (path, body) = (format!("{ROOT}/mail/{index}"), number.to_string());
            let headers = [JSON, ("Producer-Id", &body), ("Producer-Epoch", "0"), ("Producer-Seq", "0")];
            let request = Request { headers: &headers, body: body.as_bytes(), ..Request::new("POST", &path) };
            self.0.send(&request, &[200, 204]).await?;
            self.mail().owed.insert(number);
        }
        Ok(())
    }

    /// Claims the lease, and handles a page of each stream.
    async fn work(&mut self) -> Result<(), Violation> {
        let (path, body) =
            (format!("{SUBSCRIPTION}/claim"), json!({"worker": "mail", "pending_only": true}).to_string());
        let request = Request { headers: &[JSON], body: body.as_bytes(), ..Request::new("POST", &path) };
        let (response, _) = self.0.send(&request, &[200, 409]).await?;
        if response.has_code("ALREADY_CLAIMED") || response.has_code("NO_PENDING_WORK") {
            return Ok(());
        }
        let claim = parse(&response.text())?;
        let (mut acks, mut messages) = (Vec::new(), BTreeSet::new());
        for link in claim["streams"].as_array().into_iter().flatten() {
            let [name, offset] = ["path", "acked_offset"].map(|field| link[field].as_str().unwrap_or_default());
            let page = self.0.get(&format!("{ROOT}/{name}?offset={offset}"), &[200]).await?;
            messages.extend(parse(&page.text())?.as_array().into_iter().flatten().filter_map(Value::as_u64));
            acks.push(json!({"stream": name, "offset": page.header("stream-next-offset")}));
        }
        if let Some(again) = messages.intersection(&self.mail().finished).next() {
            return fail(ViolationKind::Twice, format!("message {again} is delivered after its acknowledgement"));
        }
        self.mail().owed.retain(|message| !messages.contains(message));
        let body = json!({"wake_id": claim["wake_id"], "generation": claim["generation"], "acks": acks, "done": true});
        let (path, body) = (format!("{SUBSCRIPTION}/ack"), body.to_string());
        let token = format!("Bearer {}", claim["token"].as_str().unwrap_or_default());
        let headers = [JSON, ("Authorization", &token)];
        let request = Request { headers: &headers, body: body.as_bytes(), ..Request::new("POST", &path) };
        match self.0.send(&request, &[200, 409]).await?.0 {
            response if response.status == 200 => self.mail().finished.extend(messages),
            response if response.has_code("FENCED") => {}
            response => return fail(ViolationKind::Unexpected, format!("{body}: {}", response.text())),
        }
        Ok(())
    }
}
