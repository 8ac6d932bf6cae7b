//! The paths under `__ds` for deleted streams and erasures.

use std::fmt;

use ursula_common::{ClusterId, Millis};

use crate::ProtocolError;

/// A path about deletions, below `__ds/`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeletionRoute {
    /// The deleted streams that the bucket keeps.
    Deleted,
    /// Those with this name.
    Undelete(String),
    /// The erasures of the bucket.
    Erasures,
    /// One erasure.
    Erasure(ErasureId),
}

impl DeletionRoute {
    /// `None` for other paths.
    pub(crate) fn parse(path: &str) -> Result<Option<DeletionRoute>, ProtocolError> {
        Ok(Some(match path.split_once('/').map_or((path, None), |(kind, rest)| (kind, Some(rest))) {
            ("deleted", None) => DeletionRoute::Deleted,
            ("deleted", Some(_)) => return Err(ProtocolError::NotFound),
            ("undelete", name) => DeletionRoute::Undelete(name.unwrap_or_default().to_owned()),
            ("erasures", None) => DeletionRoute::Erasures,
            ("erasures", Some(id)) => {
                DeletionRoute::Erasure(ErasureId::parse(id).ok_or(ProtocolError::ErasureNotFound)?)
            }
            _ => return Ok(None),
        }))
    }
}

/// Names an erasure. Another cluster does not know it, also after a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ErasureId {
    cluster: u32,
    /// The number of its request for a purge, which is its time.
    pub number: Millis,
}

impl ErasureId {
    /// The id of a request in a cluster.
    pub fn new(cluster: ClusterId, number: Millis) -> ErasureId {
        ErasureId { cluster: cluster.0 as u32, number }
    }

    pub(crate) fn parse(text: &str) -> Option<ErasureId> {
        let (cluster, number) = text.split_once('-')?;
        let id = ErasureId { cluster: u32::from_str_radix(cluster, 16).ok()?, number: Millis(number.parse().ok()?) };
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for ErasureId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}-{}", self.cluster, self.number.0)
    }
}
