//! Whom a gateway serves: the risks that need an explicit choice, and the web pages and hosts that it accepts.

use ursula_common::host;
use ursula_protocol::{AllowedHosts, Cors};

use super::GatewayConfig;

impl GatewayConfig {
    /// Refuses to serve other machines without access tokens or without TLS, unless a setting accepts that.
    pub(super) fn check_exposure(&self) -> Result<(), String> {
        let mut risks = Vec::new();

        if let Some(exposure) = self.exposure().filter(|_| self.is_open() && !self.without_tokens) {
            risks.push(format!(
                "{exposure}, and there are no keys for access tokens, so everybody who reaches the server could read, write \
                 and delete all streams: set token_keys (--token-keys FILE), or accept that with without_tokens \
                 (--without-tokens)"
            ));
        }
        if !host::is_loopback(self.listen.ip()) && self.tls_certificate.is_none() && !self.without_tls {
            risks.push(format!(
                "clients would reach {} without TLS, so the network could read their events and tokens: set tls_certificate \
                 and tls_key, or without_tls (--without-tls) if a proxy terminates TLS or the network is trusted",
                self.listen
            ));
        }

        if risks.is_empty() { Ok(()) } else { Err(risks.join(". Also, ")) }
    }

    /// The setting that shows that other machines reach the gateway, directly or through a proxy.
    fn exposure(&self) -> Option<String> {
        if !host::is_loopback(self.listen.ip()) {
            return Some(format!("listen is {}, which other machines can reach", self.listen));
        }
        if let Some(name) = self.public_host().filter(|name| !host::is_local(name)) {
            return Some(format!("public_url says that clients reach this server at {name}"));
        }

        let has_proxy = !self.trusted_proxies.is_empty();
        has_proxy.then(|| "trusted_proxies says that clients reach this server through a proxy".to_owned())
    }

    /// Whether everybody in a network can do everything.
    pub(crate) fn is_open_to_network(&self) -> bool {
        self.is_open() && self.exposure().is_some()
    }

    /// The web pages that may use the gateway.
    pub(crate) fn cors(&self) -> Result<Cors, String> {
        let cors = match &self.allowed_origins {
            Some(origins) => Cors::parse(origins)?,
            None if self.is_open() => Cors::local(),
            None => Cors::default(),
        };

        // With the sandbox, the console is the only page that has the origin of the gateway.
        Ok(cors.with_own_pages(self.console && self.has_sandbox()))
    }

    /// The names under which clients may reach the gateway; `None` for all.
    pub(crate) fn hosts(&self) -> Result<Option<AllowedHosts>, String> {
        if self.allowed_hosts.is_none() && !self.is_open() {
            return Ok(None);
        }

        let mut hosts = self.allowed_hosts.clone().unwrap_or_default();
        hosts.extend(self.public_host().map(str::to_owned));
        AllowedHosts::parse(&hosts).map(Some)
    }

    fn public_host(&self) -> Option<&str> {
        self.public_url.as_deref().and_then(host::of_url)
    }
}
