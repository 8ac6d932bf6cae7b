//! Finds data where earlier releases have put it for the same settings, so that it does not seem to be gone.

use std::path::Path;

use crate::data_dir::IDENTITY_FILE;

/// Releases up to 0.4.0 have created a folder with the name `~`. Returns its path if it exists.
#[expect(clippy::print_stderr, reason = "logging starts after the settings are read")]
pub(super) fn literal_tilde(text: &str) -> Option<String> {
    if !Path::new(text).exists() {
        return None;
    }

    eprintln!("warning: {text:?} means \"./{text}\" here, because that exists; move it to the home directory");
    Some(format!("./{text}"))
}

/// Releases up to 0.5.0 have resolved paths against the current directory. Returns a refusal if data is there.
pub(super) fn other_data(written: &Path, resolved: &Path) -> Option<String> {
    let other = written.canonicalize().ok().filter(|other| other.join(IDENTITY_FILE).exists())?;
    if resolved.canonicalize().is_ok_and(|resolved| resolved == other) {
        return None;
    }

    let (other, resolved) = (other.display(), resolved.display());
    Some(format!(
        "a path is relative to its settings file, so this is {resolved}, and the data in {other} would not be served: \
         write the whole path of the one that you mean"
    ))
}
