//! Resolves the relative paths in a settings file against the folder of that file.

use std::path::{Path, PathBuf};

use figment::value::{Dict, Value};

use super::migrate::other_data;
use super::notation::WrongValue;

/// The last words in the names of settings that hold paths.
const PATH_WORDS: [&str; 6] = ["dir", "file", "certificate", "key", "keys", "ca"];

/// The folder of a settings file. `None` if its paths need no change: it is in the current directory, or is a pipe.
pub(super) fn folder_of(file: &Path) -> Option<PathBuf> {
    let is_stored = file.is_file() && file != Path::new("/dev/stdin");
    let folder = file.parent().filter(|folder| is_stored && !folder.as_os_str().is_empty())?;
    std::path::absolute(folder).ok()
}

/// Rewrites all paths in a table. `prefix` is empty, or the name of the table with a dot.
///
/// Returns the settings whose path also names another data directory, from the current directory.
pub(super) fn resolve(table: &mut Dict, prefix: &str, folder: &Path) -> Vec<WrongValue> {
    let resolve = |(key, value): (&String, &mut Value)| resolve_value(value, &format!("{prefix}{key}"), folder);
    table.iter_mut().flat_map(resolve).collect()
}

fn resolve_value(value: &mut Value, key: &str, folder: &Path) -> Vec<WrongValue> {
    match value {
        // The names of claims are no settings.
        Value::Dict(..) if key.ends_with("claims") => Vec::new(),
        Value::Dict(_, table) => resolve(table, &format!("{key}."), folder),
        Value::Array(_, items) => items.iter_mut().flat_map(|item| resolve_value(item, key, folder)).collect(),
        Value::String(_, text) if is_relative_path(key, text) => {
            let written = PathBuf::from(&*text);
            let resolved = folder.join(&written);
            *text = resolved.display().to_string();

            Vec::from_iter(other_data(&written, &resolved).map(|why| WrongValue { key: key.to_owned(), why }))
        }
        Value::String(..) | Value::Char(..) | Value::Bool(..) | Value::Num(..) | Value::Empty(..) => Vec::new(),
    }
}

fn is_relative_path(key: &str, text: &str) -> bool {
    let holds_path = key.rsplit(['.', '_']).next().is_some_and(|word| PATH_WORDS.contains(&word));
    holds_path && !text.is_empty() && !text.contains("://") && Path::new(text).is_relative()
}
