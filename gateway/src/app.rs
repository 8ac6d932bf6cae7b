//! The state that the handlers of one gateway share.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tracing::warn;
use ursula_common::Clock;
use ursula_common::budget::Budget;
use ursula_common::metrics::Registry;
use ursula_common::operations_token::OperationsToken;
use ursula_common::traces::Traces;
use ursula_common::workers::BackgroundThreads;
use ursula_protocol::{AllowedHosts, Cors};
use ursula_tls::{Acceptor, ClusterTls, Validity};
use ursula_webhooks::Internet;

use crate::cluster::lanes::LaneThreads;
use crate::cluster::pages::PageReader;
use crate::cluster::view::Connect;
use crate::cluster::{Cluster, Seed};
use crate::config::GatewayConfig;
use crate::http::access::Access;
use crate::http::audit::AuditLog;
use crate::http::failures::FailureLog;
use crate::http::observer::Observer;
use crate::http::origin::TrustedProxies;
use crate::http::quotas::Quotas;
use crate::http::server::lingering::LingerPool;
use crate::live::changes::ChangeHub;
use crate::live::hub::Hub;
use crate::metrics::Metrics;
use crate::platform::{Executor, FilterScheduler, Platform};
use crate::services::folds::Folds;
use crate::services::health::Health;
use crate::services::outlines::Outlines;
use crate::services::scan::Scanner;
use crate::services::stored_bytes::StoredBytes;
use crate::services::subscriptions::{SignedWebhooks, Subscriptions, Webhooks, WebhooksOff};
use crate::services::traffic::TrafficMeter;

/// A gateway. Cheap to clone; clones share one state.
#[derive(Clone)]
pub struct Gateway(Arc<App>);

/// See [`Gateway`].
pub(crate) struct App {
    pub(crate) config: GatewayConfig,
    pub(crate) cluster: Cluster,
    pub(crate) hub: Hub,
    pub(crate) changes: ChangeHub,
    pub(crate) folds: Folds,
    pub(crate) health: Health,
    /// Memory for the bodies of all requests.
    pub(crate) uploads: Budget,
    /// The part of that memory which large requests of OTLP may expect to use.
    pub(crate) large_exports: Budget,
    /// Memory for compressing responses.
    pub(crate) compressors: Budget,
    pub(crate) outlines: Outlines,
    pub(crate) linger_pool: LingerPool,
    pub(crate) pages: PageReader,
    pub(crate) scanner: Scanner,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) access: Access,
    pub(crate) operations_token: OperationsToken,
    pub(crate) quotas: Quotas,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) traces: Traces,
    pub(crate) trusted: TrustedProxies,
    /// Accepts connections of clients. Without it they use plain HTTP.
    pub(crate) tls: Option<Acceptor>,
    pub(crate) cors: Cors,
    /// `None` accepts every host.
    pub(crate) hosts: Option<AllowedHosts>,
    pub(crate) failures: FailureLog,
    pub(crate) observer: Arc<Observer>,
    pub(crate) stored_bytes: StoredBytes,
    pub(crate) audit: AuditLog,
    /// Set when the process begins to stop: `/ready` fails from then on.
    pub(crate) leaving: AtomicBool,
    /// Set when the gateway accepts no new connections: live reads end.
    pub(crate) draining: watch::Sender<bool>,
}

impl Gateway {
    /// Starts a gateway that learns the topology of its cluster from `seeds`. Needs a tokio runtime.
    ///
    /// # Errors
    /// If metrics, traces, the certificate, `token_keys`, `trusted_proxies` or `allowed_origins` cannot be set up.
    pub fn start(config: GatewayConfig, seeds: Vec<Seed>, clock: Arc<dyn Clock>) -> io::Result<Gateway> {
        Gateway::start_over(config, seeds, Arc::new(ursula_proto::remote), None, clock)
    }

    /// Like [`Gateway::start`]; `connect` opens channels to nodes that are not seeds.
    ///
    /// # Errors
    /// Those of [`Gateway::start`].
    pub fn start_over(
        config: GatewayConfig,
        seeds: Vec<Seed>,
        connect: Arc<Connect>,
        lane_threads: Option<LaneThreads>,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Gateway> {
        let executor = Executor::Threads(BackgroundThreads::new(config.fold_threads));
        let network = Arc::new(Internet);
        let subscription_sizes = ursula_subscriptions::Sizes::default();
        Gateway::start_on(
            config,
            seeds,
            Platform { connect, lane_threads, clock, network, executor, subscription_sizes },
        )
    }

    /// Like [`Gateway::start`], on any platform.
    ///
    /// # Errors
    /// Those of [`Gateway::start`].
    pub fn start_on(config: GatewayConfig, seeds: Vec<Seed>, platform: Platform) -> io::Result<Gateway> {
        let Platform { connect, lane_threads, clock, network, executor, subscription_sizes } = platform;
        let metrics = Metrics::new(&config)?;
        let tls = acceptor(&config, &metrics).map_err(io::Error::other)?;
        let (time, bytes) = (config.op_timeout(), config.upload_bytes_max);
        let cluster = Cluster::start(seeds, connect, lane_threads, rand::random(), time, bytes, metrics.clone());
        let scheduler = FilterScheduler::new(executor.clone(), config.fold_threads);
        let hub = Hub::new(cluster.clone(), config.tail_bytes_max, scheduler.clone(), clock.clone(), metrics.clone());
        let uploads = Budget::new(config.upload_bytes_max);
        let linger_pool = LingerPool::new(metrics.lingering.clone());
        let pages = PageReader::new(
            cluster.clone(),
            config.page_bytes_max,
            config.op_timeout(),
            metrics.delivered_bytes.clone(),
        );
        let changes = ChangeHub::new(
            cluster.clone(),
            pages.clone(),
            hub.budget().clone(),
            scheduler.clone(),
            clock.clone(),
            metrics.clone(),
        );
        let scanner = Scanner::new(&config, pages.clone(), scheduler, metrics.clone());
        let folds = Folds::start(&config, cluster.clone(), pages.clone(), clock.clone(), metrics.clone(), executor);
        let webhooks: Arc<dyn Webhooks> =
            match SignedWebhooks::new(&config, &cluster, clock.clone(), network).map_err(io::Error::other)? {
                Some(hooks) => Arc::new(hooks),
                None => Arc::new(WebhooksOff),
            };
        let subscriptions =
            Subscriptions::new(cluster.clone(), clock.clone(), metrics.clone(), webhooks, subscription_sizes);
        let operations_token =
            OperationsToken::load(config.operations_token_file.as_deref()).map_err(io::Error::other)?;
        operations_token.keep_fresh();
        let access = Access::start(&config, cluster.clone(), metrics.clone())?;
        if config.is_open_to_network() {
            warn!(listen = %config.listen, "the server is open: everybody who reaches this address can read, write and delete \
                all streams; set token_keys");
        }
        let traces = Traces::start("ursula-gateway", config.otlp_endpoint.as_deref(), config.trace_ratio)?;
        let trusted = TrustedProxies::parse(&config.trusted_proxies).map_err(io::Error::other)?;
        let cors = config.cors().map_err(io::Error::other)?;
        let hosts = config.hosts().map_err(io::Error::other)?;
        let observer = Arc::new(Observer {
            traffic: TrafficMeter::start(cluster.clone(), metrics.clone()),
            slow_after: Duration::from_millis(config.slow_request_ms),
            log: FailureLog::default(),
            clock: clock.clone(),
            metrics: metrics.clone(),
        });
        Ok(Gateway(Arc::new(App {
            health: Health::new(cluster.clone(), metrics.clone()),
            large_exports: Budget::new(config.upload_bytes_max / 4 * 3),
            compressors: Budget::new(config.page_bytes_max / 2),
            outlines: Outlines::new(cluster.clone(), pages.clone(), config.otlp_abandon_after_ms),
            config,
            cluster,
            hub,
            changes,
            folds,
            uploads,
            linger_pool,
            pages,
            scanner,
            clock,
            quotas: Quotas::new(metrics.clone()),
            subscriptions,
            metrics,
            access,
            operations_token,
            traces,
            trusted,
            tls,
            cors,
            hosts,
            failures: FailureLog::default(),
            observer,
            stored_bytes: StoredBytes::default(),
            audit: AuditLog::new(),
            leaving: AtomicBool::new(false),
            draining: watch::channel(false).0,
        })))
    }

    pub(crate) fn app(&self) -> &Arc<App> {
        &self.0
    }

    /// Begins to wake the workers of subscriptions whenever no other gateway does. [`serve`](crate::serve) does this itself.
    pub fn start_waking(&self) {
        self.0.subscriptions.start();
    }

    /// Whether clients use TLS.
    pub fn has_tls(&self) -> bool {
        self.0.tls.is_some()
    }

    /// Uses new files of the certificate for storage nodes when they change, and reports its expiry. Needs a tokio runtime.
    pub fn keep_fresh(&self, tls: &ClusterTls) {
        let expiry = self.0.metrics.cluster_certificate_expires.clone();
        tls.keep_fresh(move |validity| expiry.set(validity.until.0 as f64 / 1000.0));
    }

    /// The metrics of this gateway in the text format of Prometheus.
    pub fn render_metrics(&self) -> String {
        self.0.render_metrics()
    }
}

impl App {
    /// See [`Gateway::render_metrics`].
    pub(crate) fn render_metrics(&self) -> String {
        let transient = Registry::render_once(|transient| {
            self.cluster.report(transient);
            self.folds.report(transient);
            self.subscriptions.report(transient);
            self.observer.traffic.report(transient);
            self.stored_bytes.report(&self.cluster, transient);
        });

        self.hub.report();
        self.changes.report();
        self.scanner.report();
        self.quotas.report();
        self.metrics.upload_bytes.set(self.uploads.used() as f64);
        self.metrics.otlp_large.set((self.large_exports.reservations() + self.large_exports.waiters()) as f64);
        self.metrics.otlp_outline_bytes.set(self.outlines.bytes() as f64);
        self.metrics.compressor_bytes.set(self.compressors.used() as f64);
        self.metrics.page_bytes.set(self.pages.bytes() as f64);
        self.metrics.audited_changes.set(self.audit.in_flight() as f64);
        self.access.report();
        self.metrics.registry.render() + &transient
    }

    /// Whether the process is about to stop.
    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Relaxed)
    }
}

/// Reads the certificate for clients, if there is one, and follows its changes.
fn acceptor(config: &GatewayConfig, metrics: &Metrics) -> Result<Option<Acceptor>, String> {
    let Some(acceptor) = config.load_acceptor()? else { return Ok(None) };
    let expires = metrics.certificate_expires.clone();
    let show = move |validity: Validity| expires.set(validity.until.0 as f64 / 1000.0);
    show(acceptor.validity());
    acceptor.keep_fresh(show);
    Ok(Some(acceptor))
}
