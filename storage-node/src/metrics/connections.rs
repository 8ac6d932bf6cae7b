//! The metrics of connections from gateways, other nodes and operators.

use metrics::{Counter, Gauge};
use ursula_common::metrics::Registry;

/// The series about incoming connections.
pub(crate) struct Connections {
    pub(crate) plain: Gauge,
    pub(crate) tls: Gauge,
    refused: [Counter; 3],
}

/// Why a connection was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// It does not use TLS, which is required.
    Plain,
    /// The TLS handshake failed, usually because of a certificate.
    Handshake,
    /// The handshake was not finished in time.
    Timeout,
}

impl Connections {
    pub(super) fn new(registry: &Registry) -> Connections {
        let open = |kind| {
            let help = "Open connections from gateways, other nodes and operators: plain, or with TLS";
            registry.gauge_of("ursula_node_connections", help, &[("kind", kind)])
        };
        let refused = |reason| {
            let help = "Refused connections: plain although TLS is required, a failed TLS handshake, or a timeout";
            registry.counter_of("ursula_node_connections_refused_total", help, &[("reason", reason)])
        };
        Connections {
            plain: open("plain"),
            tls: open("tls"),
            refused: [refused("plain"), refused("handshake"), refused("timeout")],
        }
    }

    pub(crate) fn refused(&self, refusal: Refusal) {
        self.refused[refusal as usize].increment(1);
    }
}
