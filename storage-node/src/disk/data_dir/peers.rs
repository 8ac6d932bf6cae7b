//! Last known addresses of the other nodes. After a restart of the whole cluster the nodes find each other with them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use ursula_common::NodeId;
use ursula_wal::Io;

use super::{DataDir, DataDirError, files};
const FILE: &str = "peers.toml";

/// Another node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    pub(crate) address: Arc<str>,
    pub(crate) incarnation: u64,
}

impl DataDir {
    /// Reads the stored nodes.
    ///
    /// # Errors
    /// If they cannot be read.
    pub(crate) fn read_peers(&self) -> io::Result<Vec<Peer>> {
        stored(&*self.0.io, &self.0.path).map_err(io::Error::other)
    }

    /// Stores the other nodes. Blocks.
    ///
    /// # Errors
    /// If they cannot be written. Then the previous ones remain.
    pub(crate) fn write_peers(&self, peers: &[Peer]) -> io::Result<()> {
        let book = AddressBook { nodes: peers.iter().map(StoredPeer::from).collect() };
        let text = toml::to_string(&book).map_err(io::Error::other)?;
        files::write(&*self.0.io, &self.0.path, FILE, text.as_bytes())
    }
}

/// Reads the nodes in a directory.
pub(super) fn stored(io: &dyn Io, path: &Path) -> Result<Vec<Peer>, DataDirError> {
    let path = path.join(FILE);
    let failed = |error| DataDirError::Io { path: path.display().to_string(), error };
    let unclear = |reason: String| DataDirError::Peers { path: path.display().to_string(), reason };
    let bytes = match files::read(io, &path) {
        Ok(Some(bytes)) => bytes,
        Ok(None) => return Ok(Vec::new()),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(unclear(error.to_string())),
        Err(error) => return Err(failed(error)),
    };
    let text = String::from_utf8(bytes).map_err(|error| unclear(error.to_string()))?;
    let book: AddressBook = toml::from_str(&text).map_err(|error| unclear(error.message().to_owned()))?;
    Ok(book.nodes.into_iter().map(Peer::from).collect())
}

/// Persisted: `peers.toml`.
#[derive(Serialize, Deserialize)]
struct AddressBook {
    nodes: Vec<StoredPeer>,
}

#[derive(Serialize, Deserialize)]
struct StoredPeer {
    id: u64,
    address: String,
    #[serde(with = "super::identity::hex")]
    incarnation: u64,
}

impl From<&Peer> for StoredPeer {
    fn from(peer: &Peer) -> StoredPeer {
        StoredPeer { id: peer.node.0, address: peer.address.to_string(), incarnation: peer.incarnation }
    }
}

impl From<StoredPeer> for Peer {
    fn from(stored: StoredPeer) -> Peer {
        Peer { node: NodeId(stored.id), address: stored.address.into(), incarnation: stored.incarnation }
    }
}
