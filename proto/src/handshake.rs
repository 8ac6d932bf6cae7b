//! Calls between storage nodes: size limits, and the metadata with the identities of caller and callee.
//!
//! The storage node decides which callers it accepts.

use tonic::metadata::{AsciiMetadataValue, MetadataMap};

use crate::channel::{CLUSTER, TO};
use crate::peer::v1::peer_client;
use crate::peer::v1::peer_server::{Peer, PeerServer};
use crate::{NodeChannel, Start};

/// A client of the peer service, over any channel.
pub type PeerClient = peer_client::PeerClient<NodeChannel>;

/// A frame can have an entry with the largest body after an almost full batch.
pub(crate) const MESSAGE_BYTES_MAX: usize = 32 << 20;

const VERSION: &str = "ursula-peer-version";
const VERSION_MIN: &str = "ursula-peer-version-min";
const FROM: &str = "ursula-from";
const FROM_INCARNATION: &str = "ursula-from-incarnation";
const TO_INCARNATION: &str = "ursula-to-incarnation";
const START: &str = "ursula-start";

/// The identities of the caller and of the node that it calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Handshake {
    /// See [`PROTOCOL`](crate::PROTOCOL).
    pub version: u64,
    /// See [`PROTOCOL_MIN`](crate::PROTOCOL_MIN).
    pub version_min: u64,
    /// The cluster of the caller.
    pub cluster: u128,
    /// The id of the calling node.
    pub from: u64,
    /// Identifies the data directory of the caller.
    pub from_incarnation: u64,
    /// The id of the called node.
    pub to: u64,
    /// Identifies the data directory of the called node.
    pub to_incarnation: u64,
    /// The start counter of the caller; `None` if it has no data directory.
    pub start: Option<Start>,
}

impl Handshake {
    /// Writes the handshake into the metadata of a call.
    pub fn write(&self, metadata: &mut MetadataMap) {
        let mut number = |key: &'static str, value: u64| drop(metadata.insert(key, AsciiMetadataValue::from(value)));
        number(VERSION, self.version);
        number(VERSION_MIN, self.version_min);
        number(FROM, self.from);
        number(FROM_INCARNATION, self.from_incarnation);
        number(TO, self.to);
        number(TO_INCARNATION, self.to_incarnation);
        let cluster = format!("{:032x}", self.cluster);
        metadata.insert(CLUSTER, cluster.parse().expect("invariant: digits are ASCII"));
        if let Some(start) = self.start {
            metadata.insert(START, start.to_string().parse().expect("invariant: digits are ASCII"));
        }
    }

    /// Reads the handshake from the metadata of a call; `None` if it is missing or invalid.
    pub fn read(metadata: &MetadataMap) -> Option<Handshake> {
        let text = |key: &str| metadata.get(key)?.to_str().ok();
        let number = |key: &str| text(key)?.parse().ok();
        let version = number(VERSION)?;
        Some(Handshake {
            version,
            version_min: number(VERSION_MIN).unwrap_or(version),
            cluster: u128::from_str_radix(text(CLUSTER)?, 16).ok()?,
            from: number(FROM)?,
            from_incarnation: number(FROM_INCARNATION)?,
            to: number(TO)?,
            to_incarnation: number(TO_INCARNATION)?,
            start: text(START).and_then(|text| text.parse().ok()),
        })
    }
}

/// The peer service with its size limits.
pub fn peer_server<P: Peer>(peer: P) -> PeerServer<P> {
    PeerServer::new(peer).max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// A client with the size limits of the peer service.
pub fn peer_client(channel: NodeChannel) -> PeerClient {
    PeerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}
