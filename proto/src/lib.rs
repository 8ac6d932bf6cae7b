//! The gRPC services of storage nodes, for gateways, operators and other nodes, and the channel to them.
//!
//! Converts, transports, and judges what nodes report about themselves. Has no HTTP dialect, Raft or stream state.

mod calls;
mod channel;
pub mod compression;
mod connection;
mod convert;
mod dialer;
mod floor;
mod forward;
mod handshake;
pub mod in_process;
mod starts;
mod status;
pub mod survey;

pub use calls::{
    AdminClient, PROTOCOL, PROTOCOL_MIN, admin_client, admin_server, cluster_id, cluster_id_bytes, import, propose,
};
pub use channel::{
    ChannelError, NodeChannel, NodeClient, addressed_to, addressee, check_address, check_host_and_port, endpoint,
    local, node_client, node_server, over, remote,
};
pub use connection::Connection;
pub use convert::{TargetRef, read_from, slot_table};
pub use dialer::Dialer;
pub use floor::{OLDEST_PEER, below_floor, below_floor_level, is_of_old_gateway, with_gateway_level};
pub use forward::{Forwarding, NextHop, forwarded_by};
pub use handshake::{Handshake, PeerClient, peer_client, peer_server};
pub use starts::{ProcessRun, Start, Starts};
pub use status::{
    decode_failure, encode_failure, explain, from_status, is_unknown_call, needs_tls, refusal, to_status,
};

/// Generated from `node.proto`.
#[allow(missing_docs, clippy::all, unreachable_pub)]
pub mod v1 {
    tonic::include_proto!("ursula.node.v1");
}

/// Generated from `admin.proto`.
pub mod admin {
    #[allow(missing_docs, clippy::all, unreachable_pub)]
    pub mod v1 {
        tonic::include_proto!("ursula.admin.v1");
    }
}

/// Generated from `peer.proto`.
pub mod peer {
    #[allow(missing_docs, clippy::all, unreachable_pub)]
    pub mod v1 {
        tonic::include_proto!("ursula.peer.v1");
    }
}

/// Generated from `raft.proto`.
pub mod raft {
    #[allow(missing_docs, clippy::all, unreachable_pub)]
    pub mod v1 {
        tonic::include_proto!("ursula.raft.v1");
    }
}
