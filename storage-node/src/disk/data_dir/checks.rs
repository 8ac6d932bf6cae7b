//! Checks of a data directory before anything in it changes. The log has checks of its own.

use std::io;
use std::path::Path;

use ursula_common::GroupId;
use ursula_wal::{Damage, Io, Recovered, RecoveredGroup};

use super::identity::{Identity, Standing};
use super::{DataDirError, LOG, checkpoints, read_all};
use crate::config::Formation;
use crate::disk::checkpoint;

/// Checks that this version can read the checkpoints. A damaged checkpoint is an error only in a single-node cluster;
/// otherwise only its group is affected.
pub(super) fn checkpoint_files(io: &dyn Io, path: &Path, formation: Formation) -> Result<(), DataDirError> {
    let dir = path.join(checkpoints::DIR);
    let failed = |error| DataDirError::Io { path: dir.display().to_string(), error };
    let names = match io.list(&dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names.map_err(failed)?,
    };
    // Names with a dot are temporary files.
    for name in names.into_iter().filter(|name| !name.contains('.')) {
        let path = dir.join(&name);
        let magic = match read_magic(io, &path) {
            // The replica reports this when it starts.
            Err(error) if error.kind() == io::ErrorKind::InvalidData && formation == Formation::Member => continue,
            magic => magic.map_err(failed)?,
        };
        let path = || path.display().to_string();
        if let Some(found) = checkpoint::other_version(magic) {
            return Err(DataDirError::NewerCheckpoint { path: path(), found });
        }
        if formation == Formation::Alone {
            let bytes = io.open(&dir.join(&name)).and_then(|file| read_all(&*file)).map_err(failed)?;
            let damaged = |error: io::Error| DataDirError::Checkpoint { path: path(), reason: error.to_string() };
            checkpoint::check(bytes.into()).map_err(damaged)?;
        }
    }
    Ok(())
}

/// The first bytes of a file; zeros if it is shorter.
fn read_magic(io: &dyn Io, path: &Path) -> io::Result<[u8; 8]> {
    let file = io.open(path)?;
    let mut magic = [0; 8];
    if file.len()? >= magic.len() as u64 {
        file.read_at(&mut magic, 0)?;
    }
    Ok(magic)
}

/// The first place where the log has lost records of unknown groups.
pub(super) fn lost_records(found: &Recovered) -> Option<Damage> {
    found.damage.iter().copied().find(|damage| damage.group.is_none())
}

/// Checks that the log of a member exists.
pub(super) fn log_is_there(io: &dyn Io, path: &Path, identity: &Identity) -> Result<(), DataDirError> {
    let log = path.join(LOG);
    match io.list(&log) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && identity.standing == Standing::Member => {
            Err(DataDirError::NoLog { path: log.display().to_string() })
        }
        _ => Ok(()),
    }
}

/// Finds contradictions between an intact log and the identity.
pub(super) fn log(identity: &Identity, formation: Formation, found: &Recovered) -> Option<String> {
    let is_there = |group: &RecoveredGroup| group.vote.is_some() || group.purged.is_some() || !group.entries.is_empty();
    let meta = found.groups.get(&GroupId::META);
    let has_meta = match meta {
        Some(meta) => is_there(meta) || meta.damage.is_some(),
        // The replica is refused then, and can be repaired.
        None => formation == Formation::Member && lost_records(found).is_some(),
    };
    // A repair deletes the replica before the cluster adds it again, and the process may end in between.
    if identity.standing == Standing::Member && !has_meta && !identity.has_tombstone(GroupId::META) {
        let cluster = identity.cluster.as_deref().unwrap_or_default();
        return Some(format!(
            "it holds nothing of the meta group, although the node is a member of cluster {cluster}: files are missing"
        ));
    }
    let damaged = |(group, found): (&GroupId, &RecoveredGroup)| found.damage.map(|damage| (*group, damage));
    let (group, Damage { segment, at, .. }) = found.groups.iter().find_map(damaged)?;
    (formation == Formation::Alone).then(|| {
        format!(
            "{segment}.log is damaged at byte {at}, and group {group} needs it; \
             `ursula log dump` shows what can still be read"
        )
    })
}
