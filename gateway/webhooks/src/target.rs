//! Where webhooks may go: the rules for the text of a URL, and for the addresses of its host.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use http::Uri;
use http::uri::{PathAndQuery, Scheme};
use ipnet::IpNet;

use crate::address::{PRIVATE, is_in_networks, is_public};

/// The longest URL of a receiver.
const URL_BYTES_MAX: usize = 2048;

/// Why a URL cannot be the target of webhooks. The texts are for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unsafe {
    /// The text is not a URL with a host.
    #[error("it must be a URL such as https://hooks.example.com/ursula, of at most {URL_BYTES_MAX} bytes")]
    Malformed,
    /// It contains a user or a password.
    #[error("it must not contain a user or a password: use webhook.authorization")]
    Credentials,
    /// It has a fragment, which no request can contain.
    #[error("it must not contain a fragment")]
    Fragment,
    /// It has no TLS.
    #[error("it must begin with https://")]
    Plain,
    /// The operator has not allowed the host.
    #[error("this server sends no webhooks to {0}: its operator allows hosts with the setting webhook_hosts")]
    Host(String),
    /// The host is unknown, or cannot be looked up now.
    #[error("the host {host} cannot be looked up: {reason}")]
    Unknown {
        /// The host.
        host: String,
        /// The reason.
        reason: String,
    },
    /// The host has an address that is neither on the public internet nor in an allowed network.
    #[error(
        "the host {0} has an address that is not public: the operator allows private ones with webhook_networks, for hosts that webhook_hosts names"
    )]
    Address(String),
}

/// The hosts and the private networks that the operator allows.
#[derive(Debug, Clone, Default)]
pub struct Policy {
    hosts: Vec<Hosts>,
    networks: Vec<IpNet>,
    allows_loopback: bool,
}

/// One entry of the setting `webhook_hosts`.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Hosts {
    Any,
    One(String),
    /// All names that end in this text, which begins with a dot.
    Below(String),
}

impl Policy {
    /// Parses a list of hosts: `hooks.example.com`, `*.example.com`, or `*` for every public host. `allows_loopback` also allows
    /// this machine, without TLS.
    ///
    /// # Errors
    /// A sentence that names the entry.
    pub fn parse(hosts: &[String], allows_loopback: bool) -> Result<Policy, String> {
        let parse = |text: &String| {
            let host = text.to_ascii_lowercase();
            let (entry, name) = match host.strip_prefix('*') {
                Some("") => return Ok(Hosts::Any),
                Some(below) if below.starts_with('.') => (Hosts::Below(below.to_owned()), &below[1..]),
                _ => (Hosts::One(host.clone()), &*host),
            };
            let is_name = |name: &str| {
                let is_label = |label: &str| {
                    !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
                };
                name.split('.').all(is_label)
            };
            if is_name(name) || name.parse::<IpAddr>().is_ok() {
                return Ok(entry);
            }
            Err(format!("webhook_hosts: {text} is not a host such as hooks.example.com, *.example.com or *"))
        };
        let hosts = hosts.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Policy { hosts, networks: Vec::new(), allows_loopback })
    }

    /// Also allows these private addresses and networks, with or without TLS. They do not count for the entry `*`, which would
    /// open every service in them to every client.
    ///
    /// # Errors
    /// A sentence that names the entry.
    pub fn with_networks(mut self, networks: &[String]) -> Result<Policy, String> {
        for text in networks {
            let Ok(network) = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) else {
                return Err(format!(
                    "webhook_networks: {text} is neither an address nor a network such as 10.0.4.0/24"
                ));
            };
            if !PRIVATE.iter().any(|range| range.contains(&network)) {
                let ranges = PRIVATE.map(|range| range.to_string()).join(", ");
                return Err(format!("webhook_networks: {text} is not within one of the private ranges {ranges}"));
            }
            self.networks.push(network);
        }

        if !self.networks.is_empty() && self.hosts.iter().all(|hosts| *hosts == Hosts::Any) {
            return Err(
                "webhook_networks needs the names of its hosts in webhook_hosts: * allows only public ones".to_owned()
            );
        }
        Ok(self)
    }

    /// Whether no webhook can be sent at all.
    pub fn allows_nothing(&self) -> bool {
        self.hosts.is_empty() && !self.allows_loopback
    }

    /// Checks the text of a URL. The addresses of its host must be checked before every connection.
    ///
    /// # Errors
    /// The first rule that the URL breaks.
    pub fn check(&self, url: &str) -> Result<Target, Unsafe> {
        if url.len() > URL_BYTES_MAX {
            return Err(Unsafe::Malformed);
        }
        if url.contains('#') {
            return Err(Unsafe::Fragment);
        }
        let uri: Uri = url.parse().map_err(|_| Unsafe::Malformed)?;
        let authority = uri.authority().ok_or(Unsafe::Malformed)?;
        if authority.as_str().contains('@') {
            return Err(Unsafe::Credentials);
        }
        let host = authority.host().trim_matches(['[', ']']).to_ascii_lowercase();
        // `http` ignores a port that is not a number up to 65535.
        let has_port = authority.as_str().len() > authority.host().len();
        let port = authority.port_u16().filter(|port| *port > 0);
        if host.is_empty() || has_port && port.is_none() {
            return Err(Unsafe::Malformed);
        }
        let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|at| at.to_canonical().is_loopback());
        let is_encrypted = match uri.scheme() {
            Some(scheme) if *scheme == Scheme::HTTPS => true,
            Some(scheme) if *scheme == Scheme::HTTP && is_loopback && self.allows_loopback => false,
            Some(scheme) if *scheme == Scheme::HTTP && self.may_be_private(&host) => false,
            Some(scheme) if *scheme == Scheme::HTTP => return Err(Unsafe::Plain),
            _ => return Err(Unsafe::Malformed),
        };
        if !(is_loopback && self.allows_loopback || self.hosts.iter().any(|hosts| hosts.contain(&host))) {
            return Err(Unsafe::Host(host));
        }
        Ok(Target {
            port: port.unwrap_or(if is_encrypted { 443 } else { 80 }),
            authority: authority.as_str().to_owned(),
            path: uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/")),
            host,
            is_encrypted,
        })
    }

    /// Checks all addresses of the host of a target. One that is not allowed is enough to refuse the host, because it must not
    /// matter which address is used.
    ///
    /// # Errors
    /// [`Unsafe::Address`], [`Unsafe::Plain`] for a public address without TLS, or [`Unsafe::Unknown`] without an address.
    pub(crate) fn admit(&self, target: &Target, addresses: &[SocketAddr]) -> Result<(), Unsafe> {
        if addresses.is_empty() {
            return Err(Unsafe::Unknown { host: target.host.clone(), reason: "it has no address".to_owned() });
        }

        let may_be_private = self.may_be_private(&target.host);
        for address in addresses.iter().map(SocketAddr::ip) {
            let is_loopback = self.allows_loopback && address.to_canonical().is_loopback();
            let is_private = may_be_private && is_in_networks(address, &self.networks);
            if is_loopback || is_private || target.is_encrypted && is_public(address) {
                continue;
            }
            if may_be_private && is_public(address) {
                return Err(Unsafe::Plain);
            }
            return Err(Unsafe::Address(target.host.clone()));
        }
        Ok(())
    }

    fn may_be_private(&self, host: &str) -> bool {
        !self.networks.is_empty() && self.hosts.iter().any(|hosts| *hosts != Hosts::Any && hosts.contain(host))
    }
}

impl Hosts {
    fn contain(&self, host: &str) -> bool {
        match self {
            Hosts::Any => true,
            Hosts::One(name) => name == host,
            Hosts::Below(end) => host.ends_with(end.as_str()),
        }
    }
}

/// A URL that a [`Policy`] allows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The host in lower case, without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// Host and port as in the URL, for the header `Host`.
    pub(crate) authority: String,
    pub(crate) path: PathAndQuery,
    pub(crate) is_encrypted: bool,
}

impl fmt::Display for Target {
    /// Only the host: the path may contain a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.authority)
    }
}

#[cfg(test)]
mod tests;
