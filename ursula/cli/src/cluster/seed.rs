//! Chooses the node that a command asks first, if `--address` names none.

use ursula_proto::Dialer;

use super::local;
use super::view::{describe, is_closed, speaks_http};
use crate::stream::say;

/// Where a storage node listens by default.
const DEFAULT_ADDRESS: &str = "127.0.0.1:4438";

/// The default address, or else that of a running node of `ursula cluster local`, whose second gateway has the default address.
pub(super) async fn default_address(dialer: &Dialer, only_reads: bool) -> String {
    // A closed port may be that of a node that is down. A change that is meant for its cluster must not reach another one.
    let has_no_node = speaks_http(DEFAULT_ADDRESS).await || (only_reads && is_closed(DEFAULT_ADDRESS).await);
    if !has_no_node {
        return DEFAULT_ADDRESS.to_owned();
    }

    for address in local::default_node_addresses() {
        let address = address.to_string();
        if describe(dialer, &address).await.is_ok() {
            say(&format!("no node is at {DEFAULT_ADDRESS}: asking that of `ursula cluster local` at {address}"));
            return address;
        }
    }

    DEFAULT_ADDRESS.to_owned()
}
