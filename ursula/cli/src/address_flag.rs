//! Addresses to listen on, as flags take them. Looks up no names.

use std::net::{Ipv4Addr, SocketAddr};

/// An IP address or `localhost`, and a port.
///
/// # Errors
/// The forms that are accepted.
pub fn socket_address(text: &str) -> Result<SocketAddr, &'static str> {
    let accepted =
        "use an IP address or localhost, and a port: 127.0.0.1:5000, localhost:5000, 0.0.0.0:5000 or [::1]:5000";

    if let Some((host, port)) = text.split_once(':')
        && host.eq_ignore_ascii_case("localhost")
    {
        return format!("{}:{port}", Ipv4Addr::LOCALHOST).parse().map_err(|_| accepted);
    }

    text.parse().map_err(|_| accepted)
}

#[cfg(test)]
mod tests;
