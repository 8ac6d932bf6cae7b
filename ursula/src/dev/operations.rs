//! The operations addresses of `ursula dev`. A second server on a machine finds the default ones in use, and takes free ports.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use tokio::net::TcpListener;
use ursula_common::cli;

/// Stands for the default while the settings are read, which shows whether a flag, the environment or the file names an address.
/// No server can listen there.
pub(super) const NOT_NAMED: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::BROADCAST, 0));

/// What a server does if it cannot listen on an operations address.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum IfInUse {
    #[default]
    Fail,
    TakeFreePort,
}

/// Replaces [`NOT_NAMED`] by the default. An address that the user has named is binding, and so are all addresses of a server
/// that has the default address for clients.
pub(super) fn settle(address: &mut SocketAddr, default: SocketAddr, has_default_listen: bool) -> IfInUse {
    if *address != NOT_NAMED {
        return IfInUse::Fail;
    }

    *address = default;
    if has_default_listen { IfInUse::Fail } else { IfInUse::TakeFreePort }
}

/// Listens on the address of a setting, and records there which port it has taken instead.
pub(super) async fn listen(
    setting: &str,
    address: &mut SocketAddr,
    if_in_use: IfInUse,
) -> Result<TcpListener, cli::Failure> {
    let listener = cli::listen(setting, *address).await;
    if listener.is_ok() || if_in_use == IfInUse::Fail {
        return Ok(listener?);
    }

    let listener = cli::listen(setting, SocketAddr::new(address.ip(), 0)).await?;
    *address = listener.local_addr()?;
    Ok(listener)
}
