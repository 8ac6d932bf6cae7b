//! A storage node: starts its cores and services, and tells whether it is ready.

mod outdated;
mod routes;
mod single;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use ursula_common::budget::Budget;
use ursula_common::cluster::NodeState;
use ursula_common::operations_token::OperationsToken;
use ursula_common::traces::Traces;
use ursula_common::workers::Workers;
use ursula_common::{Clock, FeatureLevel, GroupId, NodeId};
use ursula_proto::{Dialer, NodeChannel};
use ursula_tls::ClusterTls;
use ursula_wal::RecoveredGroup;

use crate::cluster::remote_groups::RemoteGroups;
use crate::cluster::{ClusterController, Identity};
use crate::config::{Formation, NodeConfig, StoreLocation};
use crate::disk::data_dir::DataDir;
use crate::disk::tables::SharedTables;
use crate::groups::core::{Core, CoreConfig, CoreDisk, NodeSignals};
use crate::groups::directory::{Directory, MAILBOX_REQUESTS_MAX, Request};
use crate::groups::purge::{Deadlines, Purger, PurgerParts};
use crate::history::object_store::ObjectStore;
use crate::metrics::Metrics;
use crate::platform::{Connect, Platform};
use crate::replicas::Leads;
use crate::replication::fitness::Fitness;
use crate::replication::peers::Peers;
use crate::runtime::{self, CoreRuntime, Ended, core_of};
use crate::server::admin::FoldReports;
use crate::server::engine::Engine;
use crate::server::formation::{Predecessor, SelfFormation};
use crate::server::service::TrafficReports;

/// A running storage node. Cheap to clone; clones share one node.
#[derive(Clone)]
pub struct Node(Arc<Inner>);

struct Inner {
    directory: Directory,
    metrics: Arc<Metrics>,
    peers: Peers,
    signals: NodeSignals,
    cluster: ClusterController,
    /// For a node with `peers`.
    self_formation: Option<SelfFormation>,
    purger: Purger,
    stop: watch::Sender<bool>,
    log_failed: watch::Sender<bool>,
    cores: Mutex<Vec<Ended>>,
    workers: Workers,
    dir: Option<DataDir>,
    traces: Traces,
    fold_reports: FoldReports,
    traffic: TrafficReports,
    object_store: Option<ObjectStore>,
    connect: Arc<Connect>,
    /// For connections of other processes.
    tls: Option<ClusterTls>,
    operations_token: OperationsToken,
    config: NodeConfig,
    formation: Formation,
}

impl Node {
    /// Starts a node on this machine; see [`Node::start_on`].
    ///
    /// Boxed, because each crate that awaits an `async fn` compiles it again, here with all of Raft.
    ///
    /// # Errors
    /// If the data directory or the certificate cannot be used, or a thread or a group cannot be started.
    #[inline(never)]
    pub fn start(config: &NodeConfig, formation: Formation, clock: Arc<dyn Clock>) -> BoxFuture<'_, io::Result<Node>> {
        Box::pin(Node::start_on_system(config, formation, clock))
    }

    async fn start_on_system(config: &NodeConfig, formation: Formation, clock: Arc<dyn Clock>) -> io::Result<Node> {
        let mut platform = Platform::system(clock);
        let tls = ClusterTls::load(&config.cluster_tls()).map_err(io::Error::other)?;
        let dialer = Dialer::new(tls.clone());
        platform.connect = Arc::new(move |address: &str| dialer.channel(address));
        platform.sizes.checkpoint_log_bytes = config.checkpoint_bytes;
        platform.sizes.entries_kept = config.log_retain_entries;
        let opened = open(config, formation, &platform).await?;
        platform.store = StoreLocation::open(config, formation).await.map_err(io::Error::other)?;
        Node::start_in(config, formation, platform, opened, tls).await
    }

    /// Starts the cores and the groups of this node. A single-node cluster is ready when this returns.
    ///
    /// # Errors
    /// If the data directory cannot be used, or a thread or a group cannot be started.
    #[inline(never)]
    pub fn start_on(config: &NodeConfig, formation: Formation, platform: Platform) -> BoxFuture<'_, io::Result<Node>> {
        Box::pin(async move {
            let opened = open(config, formation, &platform).await?;
            Node::start_in(config, formation, platform, opened, None).await
        })
    }

    async fn start_in(
        config: &NodeConfig,
        formation: Formation,
        platform: Platform,
        opened: Option<Opened>,
        tls: Option<ClusterTls>,
    ) -> io::Result<Node> {
        let (dir, mut found) = opened.unzip();
        let stored = found.iter().flatten().map(|(group, _)| *group).collect();
        let identity = identity(config, formation, dir.as_ref())?;

        let operations_token =
            OperationsToken::load(config.operations_token_file.as_deref()).map_err(io::Error::other)?;
        operations_token.keep_fresh();
        let metrics = Metrics::new(config.cores())?;
        if let Some(tls) = &tls {
            let expiry = metrics.certificate_expires.clone();
            tls.keep_fresh(move |validity| expiry.set(validity.until.0 as f64 / 1000.0));
        }
        let traces = Traces::start("ursula-storage-node", config.otlp_endpoint.as_deref(), 0.0)?;
        let (mailboxes, receivers): (Vec<_>, Vec<_>) =
            (0..config.cores()).map(|_| mpsc::channel(MAILBOX_REQUESTS_MAX)).unzip();
        let data_groups = identity.groups;
        let directory = Directory::new(data_groups, mailboxes);
        let cluster = identity.cluster;
        let places = (0..config.cores()).map(|_| platform.runtime.place()).collect::<io::Result<Vec<_>>>()?;
        let workers = Workers::new(places.iter().filter_map(CoreRuntime::handle).collect());
        let belongs_to = cluster.map(|cluster| cluster.0);
        let peers = Peers::new(identity.node, identity.incarnation, belongs_to, workers.clone(), metrics.clone());
        peers.set_zone(identity.zone.clone());
        peers.set_cores(identity.cores);
        let remedy = crate::disk::data_dir::replica_remedy(config, formation).into();
        let signals = NodeSignals::new(cluster, Fitness::new(platform.clock.clone(), &metrics.registry), remedy);
        let network = platform.runtime.network();
        let store = platform.store.map(|store| metrics.object_store.latencies.measure(store));
        let object_store = store.map(|store| ObjectStore::new(store, config, signals.belongs_to.subscribe(), network));
        let (stop, log_failed) = (watch::channel(false).0, watch::channel(false).0);
        if let Some(dir) = &dir {
            peers.track_starts(dir.clone(), log_failed.clone());
        }
        let (runtime, registry) = (platform.runtime.clone(), Some(&metrics.registry));
        let tables =
            Arc::new(SharedTables::new(runtime, platform.sizes, config.table_cache_bytes, data_groups, registry));
        let read_memory = Budget::new(config.read_bytes());
        metrics.read_budget_bytes.set(config.read_bytes() as f64);
        let mut cores = Vec::with_capacity(config.cores());
        let mut started = Vec::with_capacity(config.cores());
        for (index, (mailbox, place)) in receivers.into_iter().zip(places).enumerate() {
            let owned = |group: GroupId| core_of(group, config.cores()) == index;
            let core = CoreConfig {
                index,
                data_groups,
                hot_bytes: config.hot_bytes() / config.cores(),
                queue_bytes: config.queue_bytes(),
                tables_in_memory_bytes: config.tables_in_memory_bytes(),
                read_memory: read_memory.clone(),
                tables: tables.clone(),
                disk: dir.clone().map(|dir| CoreDisk {
                    dir,
                    found: take_owned(found.get_or_insert_default(), owned),
                    failed: log_failed.clone(),
                    scrub_bytes_per_second: config.log_scrub_bytes_per_second,
                }),
                metrics: metrics.clone(),
                peers: peers.clone(),
                signals: signals.clone(),
                object_store: object_store.clone(),
            };
            let (report, reported) = oneshot::channel();
            let (directory, stop) = (directory.clone(), stop.subscribe());
            let work = move || run_core(core, directory, mailbox, stop, report);
            cores.push(place.run(format!("core-{index}"), work)?);
            started.push(reported);
        }
        for reported in started {
            reported.await.unwrap_or_else(|_| Err(io::Error::other("a core ended while it started")))?;
        }
        let engine = Engine::new(
            identity,
            dir.clone(),
            stored,
            directory.clone(),
            peers.clone(),
            signals.clone(),
            platform.connect.clone(),
        )?;
        let engine = Arc::new(engine);
        let cluster = ClusterController::start(engine.clone());
        let self_formation = (formation == Formation::Member && !config.peers.is_empty()).then(|| {
            let predecessor = Predecessor::new(peers.clone(), object_store.clone());
            SelfFormation::start(&config.peers, engine, cluster.clone(), platform.connect.clone(), predecessor)
        });
        directory.connect(RemoteGroups::new(peers.clone(), cluster.downgrade()));
        let purger = Purger::start(PurgerParts {
            controller: cluster.clone(),
            directory: directory.clone(),
            dir: dir.clone(),
            object_store: object_store.clone(),
            signals: signals.clone(),
            metrics: metrics.clone(),
            deadlines: Deadlines {
                erase: Duration::from_millis(config.erase_deadline_ms),
                delete: Duration::from_millis(config.gc_deadline_ms()),
            },
        });
        let cores = Mutex::new(cores);
        let node = Node(Arc::new(Inner {
            directory,
            metrics,
            peers,
            signals,
            cluster,
            self_formation,
            purger,
            stop,
            log_failed,
            cores,
            workers,
            dir,
            traces,
            fold_reports: FoldReports::default(),
            traffic: TrafficReports::default(),
            object_store,
            connect: platform.connect,
            tls,
            operations_token,
            config: config.clone(),
            formation,
        }));
        if formation == Formation::Alone {
            tokio::select! {
                biased;
                outdated = node.found_outdated() => return Err(outdated),
                formed = node.form_single_node_cluster() => formed?,
            }
        }
        node.0.signals.started.send_replace(true);
        Ok(node)
    }

    /// Why the node is not ready, as text for operators.
    pub(crate) fn why_not_ready(&self) -> String {
        let refused: Vec<String> =
            self.0.signals.refused.borrow().values().map(|sentence| format!("{sentence}\n")).collect();
        let waits_for = self.waits_for().map(|reason| format!("{reason}\n"));
        match self.0.cluster.hosting().identity().cluster {
            None => waits_for.unwrap_or_else(|| {
                "not in a cluster yet: see `ursula cluster init` and `ursula cluster add-node`\n".to_owned()
            }),
            Some(_) if self.is_removed() => {
                "this node was removed from its cluster: stop it, and delete its data directory\n".to_owned()
            }
            Some(_) if !refused.is_empty() => refused.concat(),
            Some(_) if self.is_joining() && waits_for.is_some() => waits_for.unwrap_or_default(),
            Some(_) => match (list(self.0.signals.lost().iter()), list(self.0.signals.catching_up.borrow().iter())) {
                (Some(lost), _) => {
                    format!(
                        "no leader with a majority in group {lost}: start the nodes that are down, or repair the network\n"
                    )
                }
                (None, Some(behind)) => format!("catching up with the leader of group {behind}\n"),
                (None, None) => waits_for.unwrap_or_else(|| "waiting for the leaders of its groups\n".to_owned()),
            },
        }
    }

    /// What a node with `peers` waits for until it has its place in the cluster.
    fn waits_for(&self) -> Option<String> {
        self.0.self_formation.as_ref()?.waits_for()
    }

    /// Whether a node with `peers` has yet to learn the state of its cluster for the first time.
    fn is_joining(&self) -> bool {
        self.0.self_formation.is_some() && self.0.dir.as_ref().is_some_and(|dir| !dir.identity().is_member())
    }

    /// Whether the node was removed from its cluster.
    fn is_removed(&self) -> bool {
        let me = self.0.cluster.hosting().identity().node;
        let cluster = self.0.signals.cluster.borrow();
        cluster.as_ref().and_then(|cluster| cluster.nodes.get(&me)).is_some_and(|node| node.state == NodeState::Removed)
    }

    /// Whether the node is ready: it belongs to a cluster, hosts all its groups, knows their leaders, and has caught up
    /// with them since its start.
    pub(crate) fn is_ready(&self) -> bool {
        let leads = self.0.signals.leads.borrow();
        let hosted = self.0.signals.hosted();
        let Some(cluster) = self.0.signals.cluster.borrow().clone() else { return false };
        let me = self.0.cluster.hosting().identity().node;
        let mut belong_here = cluster.groups.keys().filter(|group| cluster.hosts(me, **group));
        self.0.signals.refused.borrow().is_empty()
            && !self.is_removed()
            && self.waits_for().is_none()
            && !hosted.is_empty()
            && belong_here.all(|group| hosted.contains(group))
            && hosted.iter().all(|group| is_led(&leads, *group))
            && self.0.signals.catching_up.borrow().is_empty()
            // An unfit node may know no leader because it is unfit. A restart would not help.
            && (self.0.signals.lost().is_empty() || !self.0.signals.fitness.is_fit())
    }

    /// Text of `/ready` for a ready node.
    pub(crate) fn readiness_text(&self) -> String {
        let unfit = self.0.signals.fitness.reasons();
        let line = |reason| format!("leads only what no other node can lead: {reason}\n");
        ["ok\n".to_owned()].into_iter().chain(unfit.into_iter().map(line)).collect()
    }

    /// Channel to this node within the process.
    pub fn channel(&self) -> NodeChannel {
        ursula_proto::local(self.routes())
    }

    /// The threads of the cores, which also serve connections.
    pub fn workers(&self) -> &Workers {
        &self.0.workers
    }

    /// TLS for connections of other processes, if it is used.
    pub(crate) fn tls(&self) -> Option<ClusterTls> {
        self.0.tls.clone()
    }

    /// The token that the operations listener requires.
    pub(crate) fn operations_token(&self) -> &OperationsToken {
        &self.0.operations_token
    }

    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.0.metrics
    }

    /// Metrics in the text format of Prometheus.
    pub fn render_metrics(&self) -> String {
        self.0.metrics.ready.set(if self.is_ready() { 1.0 } else { 0.0 });
        self.0.metrics.refused_replicas.set(self.0.signals.refused.borrow().len() as f64);
        if let Some(cluster) = self.0.cluster.cluster() {
            self.0.metrics.placement.set(&cluster);
        }
        self.0.metrics.traffic_report_bytes.set(self.0.traffic.bytes() as f64);
        self.0.metrics.registry.render()
    }

    /// Returns when the log cannot be written any more, or is outdated. Then the process must end; unacknowledged ops may be
    /// lost.
    pub async fn log_failed(&self) {
        let mut failed = self.0.log_failed.subscribe();
        tokio::select! {
            biased;
            Ok(()) = async { failed.wait_for(|failed| *failed).await.map(drop) } => {}
            _ = self.found_outdated() => {}
        }
    }

    /// Returns when the disk has hung for too long. Then the process must end without waiting for the disk.
    pub(crate) async fn must_exit(&self) {
        let mut must_exit = self.0.signals.must_exit.subscribe();
        if must_exit.wait_for(|must_exit| *must_exit).await.is_err() {
            std::future::pending().await
        }
    }

    /// The settings of this node, as text for operators. With `peers`, the node has chosen its id itself.
    pub(crate) fn settings(&self) -> String {
        ursula_common::config::shown(&NodeConfig { node_id: self.0.peers.node().0, ..self.0.config.clone() })
    }

    /// Transfers leadership of all groups to other nodes.
    pub(crate) async fn transfer_leadership(&self) {
        self.0.cluster.transfer_leadership().await;
    }

    pub(crate) async fn keep_transferring_leadership(&self) -> Infallible {
        self.0.cluster.keep_transferring_leadership().await
    }

    /// Stops the cores and unlocks the data directory. Drops requests in flight.
    ///
    /// # Errors
    /// If the log had failed.
    pub async fn stop(&self) -> io::Result<()> {
        self.0.self_formation.iter().for_each(SelfFormation::stop);
        self.0.cluster.stop();
        self.0.purger.stop();
        let _ = self.0.stop.send(true);
        let cores = std::mem::take(&mut *self.0.cores.lock());
        for ended in cores {
            // The channel carries no message. A core that panicked has already logged it.
            drop(ended.await);
        }
        if let Some(dir) = &self.0.dir {
            // Writes may still run that no task waits for.
            dir.runtime().finish().await;
            dir.release();
        }
        self.0.traces.clone().stop().await;

        if !*self.0.log_failed.borrow() {
            return self.outdated_error().map_or(Ok(()), Err);
        }
        let reason = self.0.peers.end_reason().unwrap_or_else(|| "the log cannot be written any more".to_owned());
        Err(io::Error::other(reason))
    }
}

/// The groups as text, if there are any.
fn list<'a>(groups: impl Iterator<Item = &'a GroupId>) -> Option<String> {
    let groups: Vec<String> = groups.map(GroupId::to_string).collect();
    (!groups.is_empty()).then(|| groups.join(", "))
}

fn is_led(leads: &Leads, group: GroupId) -> bool {
    leads.get(&group).is_some_and(|lead| lead.leader.is_some())
}

/// The identity from the data directory, or a new one for this process.
fn identity(config: &NodeConfig, formation: Formation, dir: Option<&DataDir>) -> io::Result<Identity> {
    let feature_level = config.feature_level_max.map_or(FeatureLevel::LATEST, FeatureLevel).min(FeatureLevel::LATEST);
    let zone = config.zone().map_err(io::Error::other)?;
    let cores = config.cores();
    let Some(dir) = dir else {
        let (node, incarnation) = (NodeId(config.node_id), runtime::random());
        let groups = config.new_groups(formation);
        return Ok(Identity { node, incarnation, groups, cores, cluster: None, feature_level, zone });
    };
    let stored = dir.identity();
    let cluster = stored.cluster.as_deref().map(str::parse).transpose().map_err(io::Error::other)?;
    let (node, incarnation) = (NodeId(stored.node_id), stored.incarnation);
    Ok(Identity { node, incarnation, groups: stored.groups, cores, cluster, feature_level, zone })
}

/// An open data directory, and the state that its log holds.
type Opened = (DataDir, BTreeMap<GroupId, RecoveredGroup>);

/// Opens the data directory, if the node has one.
async fn open(config: &NodeConfig, formation: Formation, platform: &Platform) -> io::Result<Option<Opened>> {
    let Some(path) = config.data_dir.clone() else { return Ok(None) };
    let (config, beneath) = (config.clone(), platform.clone());
    let open = move || {
        DataDir::open(&beneath, &path, &config, formation, runtime::random)
            .map_err(|error| error.with_remedy(&config, formation))
    };
    platform.runtime.blocking(open).await.map(Some)
}

fn take_owned(
    found: &mut BTreeMap<GroupId, RecoveredGroup>,
    owned: impl Fn(GroupId) -> bool,
) -> BTreeMap<GroupId, RecoveredGroup> {
    let (own, rest) = std::mem::take(found).into_iter().partition(|(group, _)| owned(*group));
    *found = rest;
    own
}

async fn run_core(
    config: CoreConfig,
    directory: Directory,
    mailbox: mpsc::Receiver<Request>,
    stop: watch::Receiver<bool>,
    report: oneshot::Sender<io::Result<()>>,
) {
    match Core::start(config, directory) {
        Ok(core) => {
            drop(report.send(Ok(())));
            core.run(mailbox, stop).await;
        }
        Err(error) => drop(report.send(Err(error))),
    }
}
