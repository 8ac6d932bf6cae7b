//! Classifies the hosts that requests name. Looks up no names.

use std::net::IpAddr;

/// Whether only this machine can reach the address.
pub fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}

/// The host of `host:port`. An IPv6 address keeps its brackets.
pub fn without_port(authority: &str) -> &str {
    let digits = authority.bytes().rev().take_while(u8::is_ascii_digit).count();
    authority[..authority.len() - digits].strip_suffix(':').unwrap_or(authority)
}

/// The host of a URL or an origin.
pub fn of_url(url: &str) -> Option<&str> {
    let (_, rest) = url.split_once("://")?;
    rest.split('/').next().map(without_port)
}

/// Whether a host is this machine for every client.
pub fn is_local(host: &str) -> bool {
    address(host).map_or_else(|| is_localhost(host), is_loopback)
}

/// Whether a host needs no DNS. A web site can point any other name at a private server, whose responses its pages may
/// then read (DNS rebinding).
pub fn is_literal(host: &str) -> bool {
    address(host).is_some() || is_localhost(host)
}

fn address(host: &str) -> Option<IpAddr> {
    let in_brackets = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    in_brackets.unwrap_or(host).parse().ok()
}

/// `localhost` and the names below it (RFC 6761).
fn is_localhost(host: &str) -> bool {
    let name = host.strip_suffix('.').unwrap_or(host);
    name.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case("localhost"))
}

#[cfg(test)]
mod tests;
