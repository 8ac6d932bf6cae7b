//! What commands and servers both know about a data directory. Its content belongs to the storage node.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The file that makes a directory a data directory.
pub const IDENTITY_FILE: &str = "identity.toml";

const ACCESS_OF_GROUP: u32 = 0o070;
const ACCESS_OF_OTHERS: u32 = 0o007;
/// Marks a directory that all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Leaves a directory to its owner if all users have access. Access for only its group was chosen, and stays.
///
/// A volume often belongs to another user, and then keeps its mode: the folders in it become private instead. A file
/// system without modes is no reason to stop a server, so failures are ignored.
pub fn make_private(dir: &Path) {
    if restrict(dir).is_ok() {
        return;
    }

    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            drop(restrict(&entry.path()));
        }
    }
}

fn restrict(dir: &Path) -> io::Result<()> {
    let mode = fs::metadata(dir)?.permissions().mode();
    if mode & ACCESS_OF_OTHERS == 0 {
        return Ok(());
    }
    if mode & STICKY != 0 {
        return Err(io::ErrorKind::PermissionDenied.into());
    }

    fs::set_permissions(dir, Permissions::from_mode(mode & !(ACCESS_OF_GROUP | ACCESS_OF_OTHERS)))
}

/// The folders that can be the data directory of a store: those above its path, and those above the target of a link.
pub fn parents_of_store(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let paths = [Some(folder.to_owned()), folder.canonicalize().ok()];

    paths.into_iter().flatten().flat_map(|path| path.ancestors().map(Path::to_owned).collect::<Vec<_>>())
}
