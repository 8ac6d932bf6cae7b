//! The load of many-stream reads, states, subscriptions, quotas and retentions, which `crate::model` checks.
//!
//! It runs in rounds, each in a bucket of its own. In a round, owners change their streams for a number of steps while readers
//! and workers run. Then everything must arrive, and the bucket is deleted, so memory is bounded here and in the server.

mod checked;
mod live;
mod owner;
mod quota;
mod reader;
mod receiver;
mod retention;
mod round;
mod states;
mod worker;

pub(crate) use checked::Checked;
pub(super) use live::{Live, Next, Opened};
pub use receiver::Listener;
pub(super) use round::{JSON, expect, parse};

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::RngExt as _;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::{Client, Request};
use crate::load::Shared;
use crate::model::{Fold, List, fail};
use crate::violation::{Violation, ViolationKind};
use round::Round;
use worker::{Kind, LEASE, WAKES};

/// The `fold_snapshot_after_bytes` with which gateways publish states of the short streams of this load.
pub const FOLD_SNAPSHOT_AFTER_BYTES: u64 = 100;

const OWNERS: usize = 3;
const READERS: usize = 3;
const WORKERS: usize = 2;
/// Interval in which the end of a round looks for messages that no worker has handled.
const DRAIN_PAUSE: Duration = Duration::from_millis(100);

impl Shared {
    /// Runs rounds until the load stops, and at least one.
    pub(super) async fn run_features(self: Arc<Self>, listener: Listener) {
        let listener = Arc::new(listener);
        let rounds = async {
            for number in 0.. {
                let round = Arc::new(Round::new(self.clone(), number));
                self.findings.check(&round.bucket, round.run(&listener).await);
                if self.stops() {
                    return;
                }
            }
        };
        let mut limits = JoinSet::new();
        limits.spawn(self.clone().check_quotas());
        limits.spawn(self.clone().check_retentions());
        rounds.await;
        limits.join_all().await;
        if let Some(missing) = self.checked.missing().filter(|_| self.findings.counts().is_empty()) {
            self.findings.add(Violation::new(ViolationKind::Unexpected, format!("the load has checked no {missing}")));
        }
    }
}

impl Round {
    async fn run(self: &Arc<Self>, listener: &Arc<Listener>) -> Result<(), Violation> {
        let mut client = self.shared.client(0);
        let hook_list = if self.random(0).random() { List::Short } else { List::Whole };
        self.set_up(&mut client, &listener.url, hook_list).await?;
        let (mut owners, mut readers, mut workers) = (JoinSet::new(), JoinSet::new(), JoinSet::new());
        for index in 0..OWNERS {
            self.spawn(&mut owners, "owner", self.clone().own(index));
        }
        for index in owner::REWINDERS {
            self.spawn(&mut owners, "rewinder", self.clone().rewind(index));
        }
        for index in 0..READERS {
            self.spawn(&mut readers, "reader of many streams", self.clone().read_many(index));
        }
        self.spawn(&mut readers, "reader of states", self.clone().read_states());
        self.spawn(&mut readers, "live reader of states", self.clone().follow_states());
        for index in 0..WORKERS {
            self.spawn(&mut workers, "worker", self.clone().work(index));
        }
        self.spawn(&mut workers, "receiver", self.clone().receive(listener.clone(), hook_list));
        owners.join_all().await;
        self.is_written.store(true, Ordering::SeqCst);
        readers.join_all().await;
        // After a violation, a change may be left unfinished.
        if !self.has_failed.load(Ordering::SeqCst) {
            self.drain(&mut client).await?;
            workers.shutdown().await;
            self.check_final_states().await?;
            for stream in self.existing() {
                self.check_excuses(&mut client, stream).await?;
            }
        }
        if self.shared.stops() { Ok(()) } else { self.tear_down(&mut client).await }
    }

    /// Starts a task, whose violation is added to the findings.
    fn spawn(
        self: &Arc<Self>,
        tasks: &mut JoinSet<()>,
        role: &'static str,
        task: impl Future<Output = Result<(), Violation>> + Send + 'static,
    ) {
        let (round, task) = (self.clone(), Box::pin(task));
        tasks.spawn(async move {
            let is_good = round.shared.findings.check(format!("{role} in {}", round.bucket), task.await);
            round.has_failed.fetch_or(!is_good, Ordering::SeqCst);
        });
    }

    async fn set_up(&self, client: &mut Client, receiver: &str, hook_list: List) -> Result<(), Violation> {
        expect(&self.ask(client, &Request::new("PUT", &self.bucket)).await?.response, &[200, 201])?;
        for has_versions in [false, true] {
            let fold = Fold::ALL[self.random(0).random_range(0..Fold::ALL.len())];
            self.push_fold(client, has_versions, fold).await?;
        }
        self.models().pushed = self.now();
        self.put(client, WAKES, "").await?;
        let (pattern, ttl) = ("s/**", LEASE.as_millis() as u64);
        let mut workers = json!({"type": "pull-wake", "pattern": pattern, "lease_ttl_ms": ttl, "wake_stream": WAKES});
        let url = format!("{receiver}{}", self.bucket);
        let mut webhook = json!({"type": "webhook", "pattern": pattern, "lease_ttl_ms": ttl, "webhook": {"url": url}});
        if hook_list == List::Short {
            webhook["pending_only"] = true.into();
        }
        if self.has_stream_leases() {
            (workers["leases"], webhook["leases"]) = ("stream".into(), "stream".into());
        }
        self.put(client, &Kind::Workers.path(), &workers.to_string()).await?;
        self.put(client, &Kind::Webhook.path(), &webhook.to_string()).await
    }

    async fn put(&self, client: &mut Client, name: &str, body: &str) -> Result<(), Violation> {
        let path = self.path(name);
        let request = Request { headers: &[JSON], body: body.as_bytes(), ..Request::new("PUT", &path) };
        expect(&self.ask(client, &request).await?.response, &[200, 201]).map_err(|violation| violation.seen(path))
    }

    /// Waits until both subscriptions have handled every message that still exists.
    async fn drain(&self, client: &mut Client) -> Result<(), Violation> {
        for kind in [Kind::Workers, Kind::Webhook] {
            while !self.has_failed.load(Ordering::SeqCst) {
                let (owed, place, may_be_trimmed) = {
                    let models = self.models();
                    let Some((stream, index)) = models.work[kind as usize].owed(&models.history) else { break };
                    let place = format!("message {index} of {}", models.history.describe(stream));
                    (stream, place, index < models.history.streams[stream].earliest_max())
                };
                if self.shared.is_overdue() {
                    return fail(ViolationKind::Lost, format!("{kind:?} never got {place}"));
                }
                if may_be_trimmed {
                    self.read_beginning(client, owed).await?;
                }
                sleep(DRAIN_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Deletes what the round has created. The bucket stays if late copies of requests keep something in it.
    async fn tear_down(&self, client: &mut Client) -> Result<(), Violation> {
        let mut names = vec![Kind::Workers.path(), Kind::Webhook.path(), WAKES.to_owned()];
        names.extend([false, true].map(|has_versions| format!("__ds/folds/{}", owner::folder(has_versions))));
        names.extend(self.existing().into_iter().rev().map(|stream| self.name(stream)));
        for path in names.iter().map(|name| self.path(name)).chain([self.bucket.clone()]) {
            self.ask(client, &Request::new("DELETE", &path)).await?;
        }
        Ok(())
    }
}
