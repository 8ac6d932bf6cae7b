//! Turns what people write into the plain values of settings: units, `localhost`, and `~` for the home directory.

use std::net::SocketAddr;
use std::path::Path;

use figment::value::{Dict, Value};

use crate::units::{self, UnitError};

type QuantityParser = fn(&str) -> Result<u64, UnitError>;

/// A value that cannot be used.
pub(super) struct WrongValue {
    /// A path such as `node.hot_bytes`.
    pub(super) key: String,
    pub(super) why: String,
}

/// Rewrites all texts in a table. `prefix` is empty, or the name of the table with a dot.
pub(super) fn normalise(table: &mut Dict, prefix: &str) -> Result<(), WrongValue> {
    for (key, value) in table {
        normalise_value(value, &format!("{prefix}{key}"))?;
    }
    Ok(())
}

fn normalise_value(value: &mut Value, key: &str) -> Result<(), WrongValue> {
    match value {
        Value::Dict(_, table) => normalise(table, &format!("{key}.")),
        Value::Array(_, items) => items.iter_mut().try_for_each(|item| normalise_item(item, key)),
        Value::String(_, text) => {
            *value = plain_value(key, text).map_err(|why| WrongValue { key: key.to_owned(), why })?;
            Ok(())
        }
        Value::Char(..) | Value::Bool(..) | Value::Num(..) | Value::Empty(..) => Ok(()),
    }
}

/// A table in a list is a provider of tokens. It has names and values of claims, which must stay as they are, and one path.
fn normalise_item(item: &mut Value, key: &str) -> Result<(), WrongValue> {
    let Value::Dict(_, provider) = item else { return normalise_value(item, key) };

    match provider.get_mut("keys") {
        Some(path) => normalise_value(path, key),
        None => Ok(()),
    }
}

/// The name of a setting says what it holds.
fn has_word(key: &str, word: &str) -> bool {
    key.split(['.', '_']).any(|part| part == word)
}

/// The parser of a setting that is a size or a duration.
fn quantity_parser(key: &str) -> Option<QuantityParser> {
    if has_word(key, "bytes") {
        return Some(units::bytes);
    }
    if has_word(key, "ms") {
        return Some(units::millis);
    }
    None
}

fn plain_value(key: &str, text: &str) -> Result<Value, String> {
    if let Some(parse) = quantity_parser(key) {
        return parse(text).map(Value::from).map_err(|error| format!("{text:?} cannot be read: {error}"));
    }
    if has_word(key, "listen") {
        let address = socket_address(text).map_err(|advice| format!("{text:?} cannot be read: {advice}"))?;
        return Ok(address.to_string().into());
    }

    let path = with_home(text, std::env::home_dir().as_deref())?;
    if has_word(key, "dir") {
        refuse_shell_syntax(&path)?;
    }
    Ok(path.into())
}

/// An address to listen on: an IP address or `localhost`, and a port. Looks up no names.
///
/// # Errors
/// The forms that are accepted.
pub fn socket_address(text: &str) -> Result<SocketAddr, &'static str> {
    let accepted =
        "use an IP address or localhost, and a port: 127.0.0.1:5000, localhost:5000, 0.0.0.0:5000 or [::1]:5000";

    if let Some((host, port)) = text.split_once(':')
        && host.eq_ignore_ascii_case("localhost")
    {
        return format!("127.0.0.1:{port}").parse().map_err(|_| accepted);
    }

    text.parse().map_err(|_| accepted)
}

/// A path with the home directory in place of a leading `~`.
fn with_home(text: &str, home: Option<&Path>) -> Result<String, String> {
    if text != "~" && !text.starts_with("~/") {
        return Ok(text.to_owned());
    }

    if let Some(path) = super::migrate::literal_tilde(text) {
        return Ok(path);
    }

    match home.and_then(Path::to_str) {
        Some(home) => Ok(format!("{}{}", home.trim_end_matches('/'), &text[1..])),
        None => Err(format!("{text:?} begins with ~, but this user has no home directory: write the whole path")),
    }
}

/// Refuses a new directory such as `$HOME/data` or `~ada/data`, which would be created under that literal name.
fn refuse_shell_syntax(path: &str) -> Result<(), String> {
    if path.starts_with(['$', '~']) && !Path::new(path).exists() {
        return Err(format!("{path:?} is not expanded as in a shell: write the whole path, or begin it with ~/"));
    }
    Ok(())
}

/// Lets a flag take the same notations as its setting. For `#[command(mut_args = ...)]`.
#[cfg(feature = "cli")]
pub fn flag_with_notations(flag: clap::Arg) -> clap::Arg {
    use std::any::TypeId;

    let value_type = flag.get_value_parser().type_id();
    if value_type == TypeId::of::<SocketAddr>() {
        return flag.value_parser(socket_address);
    }
    if value_type == TypeId::of::<bool>() && flag.get_action().takes_values() {
        return flag.num_args(0..=1).default_missing_value("true");
    }

    let Some(parse) = quantity_parser(flag.get_id().as_str()) else { return flag };
    if value_type == TypeId::of::<usize>() {
        return flag.value_parser(move |text: &str| usize::try_from(parse(text)?).map_err(|_| UnitError::TooLarge));
    }
    flag.value_parser(parse)
}
