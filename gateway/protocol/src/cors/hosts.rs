//! The names under which clients may reach a server. A page of any other name would be of the server's own origin for the
//! browser, so the rules for other origins would not protect the server (DNS rebinding).

use http::{HeaderMap, Uri};
use ursula_common::host;

use crate::ProtocolError;
use crate::headers::{self, HOST};

/// Load balancers send any name to these paths.
const PROBES: [&str; 2] = ["/health", "/ready"];

/// The accepted names, besides IP addresses and `localhost`. Each is in lower case, and may begin with `*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowedHosts(Vec<String>);

impl AllowedHosts {
    /// Parses the setting `allowed_hosts`. Each entry is a name such as `example.com`, `*.example.com`, or `*` alone.
    ///
    /// # Errors
    /// Names the first invalid entry.
    pub fn parse(hosts: &[String]) -> Result<AllowedHosts, String> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        let is_name = |name: &str| host::is_literal(name) || (!name.is_empty() && name.bytes().all(is_plain));
        let is_valid = |entry: &str| entry == "*" || is_name(entry.strip_prefix("*.").unwrap_or(entry));

        match hosts.iter().find(|entry| !is_valid(entry)) {
            Some(entry) => Err(format!(
                "allowed_hosts: {entry} is not a host: write it like example.com, *.example.com or *, without a port"
            )),
            None => Ok(AllowedHosts(hosts.iter().map(|entry| entry.to_ascii_lowercase()).collect())),
        }
    }

    /// Refuses a request for another name. Browsers always name a host, so a request without one passes.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidHeader`].
    pub fn check(&self, uri: &Uri, request: &HeaderMap) -> Result<(), ProtocolError> {
        let in_header = request.get(HOST).and_then(|value| value.to_str().ok());
        let name = in_header.map(host::without_port).or_else(|| uri.host()).unwrap_or_default();
        if name.is_empty() || host::is_literal(name) || self.names(name) || PROBES.contains(&uri.path()) {
            return Ok(());
        }

        let problem = "has a name that a foreign web site may have pointed at this server: if the name is yours, add it to the \
                       setting allowed_hosts (--allowed-host NAME)";
        Err(headers::invalid(HOST, problem))
    }

    fn names(&self, name: &str) -> bool {
        let name = name.strip_suffix('.').unwrap_or(name);

        self.0.iter().any(|entry| match entry.strip_prefix('*') {
            Some(end) => {
                name.get(name.len().saturating_sub(end.len())..).is_some_and(|own| own.eq_ignore_ascii_case(end))
            }
            None => name.eq_ignore_ascii_case(entry),
        })
    }
}
