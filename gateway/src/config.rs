//! The settings of a gateway.

mod exposure;
mod limits;
mod token_provider;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use ursula_common::config::{Setting, Settings};
use ursula_common::limits::{APPEND_BYTES_MAX, TIMER_IDLE_MS_MIN};
use ursula_common::logs::LogFormat;
use ursula_common::operations_token::OperationsToken;
use ursula_common::resources::Resources;
use ursula_common::{cluster_settings, workers};
use ursula_folds::Limits;
use ursula_tls::{Acceptor, CertificateFiles, ClusterTls};
use ursula_webhooks::Policy;

use crate::http::origin::TrustedProxies;
pub(crate) use limits::PAGE_BUDGET_BYTES_MIN;
pub use token_provider::TokenProvider;
pub(crate) use token_provider::warn_of_missing_keys;

cluster_settings! {
    /// The settings of a gateway.
    pub struct GatewayConfig, GatewayFlags;

    "Addresses and logs" {
        /// Address for clients: HTTP/1.1 and HTTP/2, with TLS if there is a `tls_certificate`.
        ///
        /// Beyond loopback, it needs keys or `without_tokens`, and a certificate or `without_tls`.
        listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 4437)), flag "ADDRESS";
        /// Address for `/metrics`, `/health` and `/ready`.
        ///
        /// Also serves `/settings` (without secrets), `/process` and `/log`. `PUT /log?filter=debug` changes the log filter
        /// until the next restart. Beyond loopback, these three need `operations_token_file`.
        operations_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 4436)), flag "ADDRESS";
        /// Format of log lines.
        ///
        /// `text`, or `json` with one object per line.
        log_format: LogFormat = LogFormat::Text, flag "FORMAT";
        /// gRPC address of a storage node; repeat the flag for more nodes.
        ///
        /// One node that answers is enough: the gateway learns the others from the cluster and remembers them until it stops.
        /// After a restart it needs a node of this list, so update the list before the last of them is replaced.
        nodes: Vec<String> = vec!["127.0.0.1:4438".to_owned()], flag "HOST:PORT" as "node";
        /// Base URL in `Location` headers, for a gateway behind a load balancer.
        ///
        /// Begins with `http://` or `https://`. The default is the host that the client requested. Receivers of
        /// webhooks get this URL, too.
        public_url: String, flag "URL";
    }

    "TLS" {
        /// Certificate for clients, in PEM format, followed by those of intermediate authorities.
        ///
        /// With it the client address accepts only HTTPS; `ursula certificate server` creates one. The three TLS files
        /// are read again within 10 s after they change, and open connections stay.
        tls_certificate: PathBuf, flag "FILE";
        /// Private key of `tls_certificate`, in PEM format.
        tls_key: PathBuf, flag "FILE";
        /// Certificates of authorities. With it, every client needs a certificate signed by one of them.
        tls_client_ca: PathBuf, flag "FILE";
        /// Permits plain HTTP beyond loopback: behind a proxy that terminates TLS, or in a trusted network.
        without_tls: bool = false, flag "BOOLEAN";
    }

    "Timeouts" {
        /// Time limit of an operation at the storage nodes, retries included.
        ///
        /// Writes to buckets with `Bucket-Ack: offloaded` wait for the object store within this time.
        op_timeout_ms: u64 = 10_000, flag "MS";
        /// How long a long poll waits for data.
        long_poll_timeout_ms: u64 = 20_000, flag "MS";
        /// Interval of the comments that keep a silent event stream open.
        sse_heartbeat_ms: u64 = 15_000;
        /// Lifetime of an event stream, give or take a tenth. Its client then reconnects and continues at the same offset.
        sse_lifetime_ms: u64 = 60_000;
        /// Time limit for the head of an HTTP/1 request, from its first byte, and for a TLS handshake; enforced within 2 s.
        header_timeout_ms: u64 = 10_000;
        /// Time limit for the body of a request, or for each 4 MiB of a snapshot.
        body_timeout_ms: u64 = 30_000;
        /// How long a client may read nothing while data is waiting for it.
        write_timeout_ms: u64 = 30_000;
        /// How long a connection may wait for its next request; enforced within 2 s.
        ///
        /// Keep it above the idle timeout of your load balancer.
        idle_timeout_ms: u64 = 75_000;
        /// Time without a span after which a running [trace of an agent](opentelemetry.md#killed-runs) is marked as
        /// failed.
        ///
        /// Keep it above the slowest call of a model or a tool. 0 turns it off.
        otlp_abandon_after_ms: u64 = 900_000;
        /// After the signal to stop, time in which requests are still served while `/ready` already fails.
        ///
        /// Responses carry `Connection: close`. Set this to the time that a load balancer needs to notice. 0 is allowed.
        drain_delay_ms: u64 = 0;
        /// After the drain delay, time until open connections are cut.
        drain_timeout_ms: u64 = 10_000;
    }

    "Proxies and browsers" {
        /// Addresses and networks of trusted proxies, such as `"10.0.0.0/8"`.
        ///
        /// The gateway uses their `X-Forwarded-For` for the client in the log, and their `X-Forwarded-Proto` for the
        /// scheme in `Location`.
        trusted_proxies: Vec<String> = Vec::new();
        /// Whether connections from trusted proxies begin with a PROXY protocol header, version 1 or 2.
        ///
        /// A trusted connection without the header is closed. On the operations address, and from other addresses, the header
        /// is optional and ignored.
        proxy_protocol: bool = false;
        /// Origins whose web pages may use the gateway; repeat the flag for more.
        ///
        /// `*` allows all, without credentials; `https://example.com` and `https://*.example.com` are allowed with credentials.
        /// Changes from other origins are refused.
        allowed_origins: Vec<String>, default "`[\"*\"]` with keys for tokens, else loopback origins and the gateway's own", flag "ORIGIN" as "allowed-origin";
        /// Names under which clients may reach the gateway: `example.com`, `*.example.com` or `*`; repeat the flag for more.
        ///
        /// IP addresses, `localhost` and the host of `public_url` are always allowed. See [hosts](requests.md#hosts).
        allowed_hosts: Vec<String>, default "`[\"*\"]` with keys for tokens, else `[]`", flag "HOST" as "allowed-host";
        /// Whether the gateway serves the web console at `/console/`.
        ///
        /// The console uses only the public API, with the access token of its user.
        console: bool = true;
    }

    "Access" {
        /// Keys that verify access tokens: files, or https URLs of identity providers.
        ///
        /// A JSON Web Key Set, or public keys in PEM format. Changes are noticed within 10 s in files and 5 minutes at
        /// URLs, at once if a token has an unknown key. Without keys the server is
        /// [open](../operate/security.md#tokens): everybody who reaches it can do everything.
        token_keys: Vec<String> = Vec::new(), flag "FILE_OR_URL";
        /// Permits other machines to do everything without an access token, if there are no keys.
        ///
        /// See [serving other machines](security.md#serving-other-machines).
        without_tokens: bool = false, flag "BOOLEAN";
        /// More sources of keys, each with its issuers, its audiences and the claim that has the grants.
        ///
        /// A list of tables: see [identity providers](../operate/identity-providers.md).
        token_providers: Vec<TokenProvider> = Vec::new();
        /// Audience that access tokens must name in their claim `aud`, unless their provider has `audiences`.
        token_audience: String = ursula_tokens::AUDIENCE.to_owned(), flag "TEXT";
        /// File with the operations token, at least 16 characters.
        ///
        /// Requests to the operations address then need the header `Authorization: Bearer <token>`, except for
        /// `/health` and `/ready`. A changed file is used within 10 s.
        operations_token_file: PathBuf, flag "FILE";
        /// Whether changes of streams and buckets, except appends and attributes, are logged with the token's subject.
        audit_log: bool, default "true with keys for tokens", flag "BOOLEAN";
        /// Whether a browser that opens a stream as a page runs it in a sandbox, without the origin of the gateway.
        sandbox_content: bool, default "true with keys for tokens";
    }

    "Traces" {
        /// A request that takes this long is [explained](requests.md#slow-requests) in the log and by `ursula top`.
        slow_request_ms: u64 = 1000;
        /// Collector of traces (OTLP over gRPC), such as `http://127.0.0.1:4317`. Without it there are no traces.
        otlp_endpoint: String;
        /// Share of requests that are traced, 0 to 1. A request with a `traceparent` header decides for itself.
        trace_ratio: f64 = 0.01;
    }

    "Webhooks" {
        /// Hosts that webhooks may call: `hooks.example.com`, `*.example.com`, or `*` for all.
        ///
        /// Needs `public_url`. Without hosts, the server sends no [webhooks](../guides/subscriptions.md#webhooks).
        /// Outside of `webhook_networks` it calls only public addresses over HTTPS. All gateways need the same hosts.
        webhook_hosts: Vec<String> = Vec::new(), flag "HOST";
        /// Private networks that webhooks may call, also without TLS, such as `"10.0.4.0/24"`.
        ///
        /// Only for hosts that `webhook_hosts` allows by another entry than `*`. All gateways need the same networks.
        webhook_networks: Vec<String> = Vec::new();
        /// For development: webhooks may also call programs on this machine, without TLS.
        webhook_loopback: bool = false;
    }

    "Resources" {
        /// Memory of the whole process, at least 256 MiB. The default of each budget is a part of it.
        ///
        /// A lower [limit of the process](deployments.md#limits-of-the-process) takes precedence.
        memory_bytes: usize, default "the limit of the container, or the memory of the machine", flag "BYTES";
        /// Threads that serve connections, 1 to 256.
        ///
        /// With three or more, a quarter of them only carry ops to the nodes. On a machine without other programs, one thread per processor serves more requests, each at a slightly higher cost.
        threads: usize = Resources::of_process().threads(), default "three quarters of the processors, at least 1";
        /// Limit of open client connections. Further connections wait in the listen backlog.
        ///
        /// The gateway accepts fewer if the [limit of descriptors](deployments.md#limits-of-the-process) is too low. A
        /// bucket beyond its [share](security.md#tenants) is refused with `overloaded`.
        connections_max: usize = limits::connections(), default "65536, or what descriptors and memory allow";
        /// Memory for request bodies, at least 16 MiB. Requests beyond it, or beyond the [share of their
        /// bucket](security.md#tenants), are refused with `overloaded`.
        upload_bytes_max: usize = limits::upload_bytes(), default "an eighth of the memory, 48 to 512 MiB";
        /// Largest [snapshot](../guides/snapshots.md) that is accepted.
        snapshot_bytes_max: u64 = 64 << 20;
        /// Memory for pages that are being read and sent, at least 20 MiB. Reads beyond it, or beyond the share of their bucket, wait.
        page_bytes_max: usize = limits::page_bytes(), default "an eighth of the memory, 20 to 512 MiB";
        /// Memory for events that live readers have not taken yet. A reader that falls behind continues with pages.
        tail_bytes_max: usize = Resources::of_process().memory_part(16), default "a sixteenth of the memory, up to 256 MiB";
    }

    "Scans" {
        /// Stored bytes that a read with a [filter](reads.md#filters) may scan. Its response then has the next offset.
        scan_bytes_max: usize = 64 << 20;
        /// Time limit of that scan, and of a list with details.
        scan_timeout_ms: u64 = 5000;
    }

    "Folds" {
        /// Threads that compute [states of streams](../guides/folds.md) and apply filters, 1 to 256. They have a lower
        /// priority than the threads that serve connections.
        fold_threads: usize = (Resources::of_process().threads() / 3).max(1), default "a quarter of the processors, at least 1";
        /// Memory for states that were computed recently. Previews of folds get half as much in addition.
        fold_cache_bytes: usize = limits::fold_cache_bytes(), default "a 32nd of the memory, up to 64 MiB";
        /// Memory for programs that keep a large state loaded, so that they can fold the next append at once.
        fold_instance_bytes: usize = limits::fold_instance_bytes(), default "a sixteenth of the memory, up to 128 MiB";
        /// New bytes of a stream after which its state is published as a snapshot.
        fold_snapshot_after_bytes: u64 = 1 << 20;
        /// Memory of a WASM module while it computes a state, with its tables. At most three times `fold_threads` WASM
        /// modules run at the same time.
        fold_memory_bytes_max: usize = Limits::default().memory_bytes;
        /// Largest state.
        fold_state_bytes_max: usize = Limits::default().state_bytes;
        /// Fuel of one call of a WASM module, which gets about 64 KiB of events. One unit pays for about five
        /// instructions.
        fold_fuel_max: u64 = Limits::default().fuel;
        /// Time limit of one call of a WASM module.
        fold_time_ms_max: u64 = 1000;
    }
}

/// The longest timeout: a day.
const TIMEOUT_MS_MAX: u64 = 24 * 3600 * 1000;

impl Settings for GatewayConfig {
    const ENV_PREFIX: &'static str = "URSULA_GATEWAY_";
    const TABLES: &'static [(&'static str, &'static [Setting])] = &[("", GatewayConfig::SETTINGS)];

    fn check(&self) -> Result<(), String> {
        let timeouts = [
            ("op_timeout_ms", self.op_timeout_ms),
            ("long_poll_timeout_ms", self.long_poll_timeout_ms),
            ("sse_heartbeat_ms", self.sse_heartbeat_ms),
            ("sse_lifetime_ms", self.sse_lifetime_ms),
            ("header_timeout_ms", self.header_timeout_ms),
            ("body_timeout_ms", self.body_timeout_ms),
            ("write_timeout_ms", self.write_timeout_ms),
            ("idle_timeout_ms", self.idle_timeout_ms),
            ("drain_timeout_ms", self.drain_timeout_ms),
            ("scan_timeout_ms", self.scan_timeout_ms),
            ("slow_request_ms", self.slow_request_ms),
            ("fold_time_ms_max", self.fold_time_ms_max),
        ];
        if let Some((name, _)) = timeouts.iter().find(|(_, ms)| !(1..=TIMEOUT_MS_MAX).contains(ms)) {
            return Err(format!("{name} must be 1 to {TIMEOUT_MS_MAX}"));
        }
        if self.drain_delay_ms > TIMEOUT_MS_MAX {
            return Err(format!("drain_delay_ms must be at most {TIMEOUT_MS_MAX}"));
        }
        if self.otlp_abandon_after_ms != 0
            && !(TIMER_IDLE_MS_MIN..=TIMEOUT_MS_MAX).contains(&self.otlp_abandon_after_ms)
        {
            return Err(format!("otlp_abandon_after_ms must be 0, or {TIMER_IDLE_MS_MIN} to {TIMEOUT_MS_MAX}"));
        }
        if !(0.0..=1.0).contains(&self.trace_ratio) {
            return Err("trace_ratio must be from 0 to 1".to_owned());
        }
        self.nodes.iter().try_for_each(|node| ursula_proto::check_host_and_port("nodes", node))?;
        if self.nodes.is_empty() {
            return Err("no storage node is configured: set nodes, or pass --node HOST:PORT".to_owned());
        }
        self.check_tls()?;
        self.cluster_tls().check()?;
        TrustedProxies::parse(&self.trusted_proxies)?;
        self.cors()?;
        self.key_sources().iter().try_for_each(TokenProvider::check)?;
        if self.proxy_protocol && self.trusted_proxies.is_empty() {
            return Err("proxy_protocol needs trusted_proxies: the addresses of the load balancer".to_owned());
        }
        if !(1..=workers::COUNT_MAX).contains(&self.threads) {
            return Err(format!("threads must be 1 to {}", workers::COUNT_MAX));
        }
        if !(1..=workers::COUNT_MAX).contains(&self.fold_threads) {
            return Err(format!("fold_threads must be 1 to {}", workers::COUNT_MAX));
        }
        let limits = [
            ("scan_bytes_max", self.scan_bytes_max as u64),
            ("fold_snapshot_after_bytes", self.fold_snapshot_after_bytes),
            ("fold_memory_bytes_max", self.fold_memory_bytes_max as u64),
            ("fold_state_bytes_max", self.fold_state_bytes_max as u64),
            ("fold_fuel_max", self.fold_fuel_max),
        ];
        if let Some((name, _)) = limits.iter().find(|(_, limit)| *limit == 0) {
            return Err(format!("{name} must be at least 1"));
        }
        if self.connections_max == 0 {
            return Err("connections_max must be at least 1".to_owned());
        }
        if self.upload_bytes_max < APPEND_BYTES_MAX {
            return Err(format!("upload_bytes_max must be at least {APPEND_BYTES_MAX}, the size of the largest body"));
        }
        if self.page_bytes_max < PAGE_BUDGET_BYTES_MIN {
            return Err(format!(
                "page_bytes_max must be at least {PAGE_BUDGET_BYTES_MIN}, the size of the largest page"
            ));
        }
        let valid = |url: &String| url.starts_with("http://") || url.starts_with("https://");
        if !self.public_url.as_ref().is_none_or(valid) {
            return Err("public_url must start with http:// or https://".to_owned());
        }
        self.hosts()?;
        self.webhook_policy()?;
        if !self.webhook_hosts.is_empty() && self.public_url.is_none() {
            return Err("webhook_hosts needs public_url: receivers call it to report their progress".to_owned());
        }
        Ok(())
    }

    fn memory_bytes(&self) -> Option<usize> {
        self.memory_bytes
    }

    fn check_files(&self) -> Result<(), String> {
        self.load_acceptor()?;
        ClusterTls::load(&self.cluster_tls())?;
        OperationsToken::load(self.operations_token_file.as_deref())?;

        for source in self.key_sources().iter().filter(|source| !source.is_address()) {
            source.load_file()?;
        }
        Ok(())
    }

    fn check_risks(&self) -> Result<(), String> {
        self.check_exposure()
    }

    fn warnings(&self) -> Vec<String> {
        let resources = Resources::of_process();
        let warnings = [resources.memory_warning(&self.memory_budgets()), self.descriptor_warning(&resources)];
        warnings.into_iter().flatten().collect()
    }
}

impl GatewayConfig {
    /// Whether clients need no tokens.
    pub fn is_open(&self) -> bool {
        self.token_keys.is_empty() && self.token_providers.is_empty()
    }

    pub(crate) fn key_sources(&self) -> Vec<TokenProvider> {
        self.token_keys.iter().map(|keys| TokenProvider::of_keys(keys)).chain(self.token_providers.clone()).collect()
    }

    /// Reads the certificate for clients, if there is one.
    pub(crate) fn load_acceptor(&self) -> Result<Option<Acceptor>, String> {
        let Some(files) = self.certificate() else { return Ok(None) };
        Acceptor::load(files, self.tls_client_ca.clone(), &[b"h2", b"http/1.1"]).map(Some)
    }

    pub(crate) fn webhook_policy(&self) -> Result<Policy, String> {
        Policy::parse(&self.webhook_hosts, self.webhook_loopback)?.with_networks(&self.webhook_networks)
    }

    pub(crate) fn has_audit_log(&self) -> bool {
        self.audit_log.unwrap_or(!self.is_open())
    }

    pub(crate) fn has_sandbox(&self) -> bool {
        self.sandbox_content.unwrap_or(!self.is_open())
    }

    fn check_tls(&self) -> Result<(), String> {
        match (&self.tls_certificate, &self.tls_key, &self.tls_client_ca) {
            (Some(_), None, _) => Err("tls_certificate needs tls_key: the private key of the certificate"),
            (None, Some(_), _) => Err("tls_key needs tls_certificate: the certificate of the key"),
            (None, None, Some(_)) => Err("tls_client_ca needs tls_certificate and tls_key: only TLS has certificates"),
            (Some(_), Some(_), _) | (None, None, None) => Ok(()),
        }
        .map_err(str::to_owned)
    }

    /// The certificate for clients.
    pub(crate) fn certificate(&self) -> Option<CertificateFiles> {
        let (certificate, key) = self.tls_certificate.clone().zip(self.tls_key.clone())?;
        Some(CertificateFiles { certificate, key })
    }

    pub(crate) fn fold_limits(&self) -> Limits {
        Limits {
            memory_bytes: self.fold_memory_bytes_max,
            state_bytes: self.fold_state_bytes_max,
            fuel: self.fold_fuel_max,
            time: Duration::from_millis(self.fold_time_ms_max),
            ..Limits::default()
        }
    }

    pub(crate) fn scan_timeout(&self) -> Duration {
        Duration::from_millis(self.scan_timeout_ms)
    }

    pub(crate) fn op_timeout(&self) -> Duration {
        Duration::from_millis(self.op_timeout_ms)
    }

    pub(crate) fn long_poll_timeout(&self) -> Duration {
        Duration::from_millis(self.long_poll_timeout_ms)
    }

    pub(crate) fn sse_heartbeat(&self) -> Duration {
        Duration::from_millis(self.sse_heartbeat_ms)
    }

    pub(crate) fn sse_lifetime(&self) -> Duration {
        Duration::from_millis(self.sse_lifetime_ms)
    }

    pub(crate) fn header_timeout(&self) -> Duration {
        Duration::from_millis(self.header_timeout_ms)
    }

    pub(crate) fn body_timeout(&self) -> Duration {
        Duration::from_millis(self.body_timeout_ms)
    }

    pub(crate) fn write_timeout(&self) -> Duration {
        Duration::from_millis(self.write_timeout_ms)
    }

    pub(crate) fn idle_timeout(&self) -> Duration {
        Duration::from_millis(self.idle_timeout_ms)
    }

    pub(crate) fn drain_delay(&self) -> Duration {
        Duration::from_millis(self.drain_delay_ms)
    }

    pub(crate) fn drain_timeout(&self) -> Duration {
        Duration::from_millis(self.drain_timeout_ms)
    }
}
