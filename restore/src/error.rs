//! Why a backup cannot be read, and why a restore has not finished.

use std::io;

use ursula_cold::store::StoreError;

/// Why a backup cannot be read or copied.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The store fails.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The disk of this machine fails.
    #[error("cannot use a temporary file: {0}; name another TMPDIR")]
    Temporary(#[from] io::Error),
    /// The source of a copy that is made ahead is damaged.
    #[error(
        "the old store is damaged: {0}. The old cluster repairs that when it has noticed it: restart its nodes one by one with \
         scrub_interval_ms = 60000, so that they check all objects now. Run the same command again when `ursula backup verify` \
         finds no damage; the copy continues then"
    )]
    SourceDamaged(String),
}

/// Why a restore has not finished, as a sentence for the operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// It was refused, or has failed.
    #[error("{0}")]
    Refused(String),
    /// It has waited too long for this.
    #[error("not done in time: {0}")]
    Late(String),
    /// An earlier restore of the same cluster is finished, but with another state of it.
    #[error(
        "an earlier restore is finished, and has the streams as the old store had them then. The store and the flags now \
         give another state: to get that, restore into a new cluster or directory"
    )]
    OtherState,
}

impl From<BackupError> for RestoreError {
    fn from(error: BackupError) -> RestoreError {
        RestoreError::Refused(error.to_string())
    }
}
