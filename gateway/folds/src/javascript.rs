//! Folds in JavaScript: writes a script into the engine that `javascript/build` creates. The result is a module like any other.

use sha2::{Digest, Sha256};

use crate::error::{Cause, FoldError};
use crate::examples::File;

/// The files from which the command `bash build FILE` creates the engine.
pub const ENGINE_SOURCES: [File; 3] = [
    ("build", include_str!("../javascript/build")),
    ("engine.c", include_str!("../javascript/engine.c")),
    ("save.c", include_str!("../javascript/save.c")),
];

/// What stands before the place of the script in the engine.
const MARK: &[u8] = b"URSULA-FOLD-SCRIPT\n";

/// Changes with [`ENGINE_SOURCES`].
pub fn engine_version() -> String {
    let digest = Sha256::digest(ENGINE_SOURCES.map(|(_, text)| text).concat());
    digest[..6].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Whether an engine was built from [`ENGINE_SOURCES`]. Other engines work, but lack later corrections.
pub fn is_current(engine: &[u8]) -> bool {
    find(engine, format!("URSULA-FOLD-ENGINE {}", engine_version()).as_bytes()).is_some()
}

fn find(engine: &[u8], text: &[u8]) -> Option<usize> {
    engine.windows(text.len()).position(|bytes| bytes == text)
}

/// Creates a module that runs a script with a function `reduce(state, event)`.
///
/// # Errors
/// If this is not the engine, or the script does not fit into it.
pub fn pack(engine: &[u8], script: &str) -> Result<Vec<u8>, FoldError> {
    let invalid = |reason: String| FoldError::new(Cause::Module, reason);
    let mark = find(engine, MARK);
    let start = mark.ok_or_else(|| invalid("the file is not the engine for JavaScript".to_owned()))? + MARK.len();
    let room = engine[start..].iter().take_while(|byte| **byte == 0).count();
    // A zero ends the script.
    if script.len() >= room {
        return Err(invalid(format!("the script has {} bytes, and the engine has room for {room}", script.len())));
    }
    if script.contains('\0') {
        return Err(invalid("the script contains a zero".to_owned()));
    }
    let mut module = engine.to_vec();
    module[start..start + script.len()].copy_from_slice(script.as_bytes());
    Ok(module)
}

#[cfg(test)]
mod tests;
