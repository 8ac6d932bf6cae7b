//! Turns what people write into the plain values of settings: units, `localhost`, and `~` for the home directory.

use std::path::Path;

use figment::value::{Dict, Value};

use crate::units::{self, UnitError};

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
        Value::Array(_, items) => items.iter_mut().try_for_each(|item| normalise_value(item, key)),
        Value::String(_, text) => {
            *value = plain_value(key, text).map_err(|why| WrongValue { key: key.to_owned(), why })?;
            Ok(())
        }
        Value::Char(..) | Value::Bool(..) | Value::Num(..) | Value::Empty(..) => Ok(()),
    }
}

/// The name of a setting says what it holds.
fn plain_value(key: &str, text: &str) -> Result<Value, String> {
    let has_word = |word: &str| key.split(['.', '_']).any(|part| part == word);
    let explain = |error: UnitError| format!("{text:?} cannot be read: {error}");

    if has_word("bytes") {
        return units::bytes(text).map(Value::from).map_err(explain);
    }
    if has_word("ms") {
        return units::millis(text).map(Value::from).map_err(explain);
    }
    if has_word("listen") {
        return Ok(with_loopback(text).into());
    }

    let path = with_home(text, std::env::home_dir().as_deref())?;
    if has_word("dir") {
        refuse_shell_syntax(&path)?;
    }
    Ok(path.into())
}

/// An address with `127.0.0.1` in place of `localhost`.
pub fn with_loopback(address: &str) -> String {
    match address.strip_prefix("localhost:") {
        Some(port) => format!("127.0.0.1:{port}"),
        None => address.to_owned(),
    }
}

/// A path with the home directory in place of a leading `~`.
#[expect(clippy::print_stderr, reason = "logging starts after the settings are read")]
fn with_home(text: &str, home: Option<&Path>) -> Result<String, String> {
    if text != "~" && !text.starts_with("~/") {
        return Ok(text.to_owned());
    }

    // Versions up to 0.4.0 have created a folder with the name `~`. Its data must not seem to be gone.
    if Path::new(text).exists() {
        eprintln!("warning: {text:?} means \"./{text}\" here, because that exists; move it to the home directory");
        return Ok(format!("./{text}"));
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
    use std::net::SocketAddr;

    let value_type = flag.get_value_parser().type_id();
    if value_type == TypeId::of::<SocketAddr>() {
        return flag.value_parser(|text: &str| with_loopback(text).parse::<SocketAddr>());
    }

    let value_name = flag.get_value_names().and_then(<[_]>::first).map(|name| name.as_str());
    let parse: fn(&str) -> Result<u64, UnitError> = match value_name {
        Some("BYTES") => units::bytes,
        Some("MS" | "MILLISECONDS") => units::millis,
        Some(_) | None => return flag,
    };

    if value_type == TypeId::of::<usize>() {
        return flag.value_parser(move |text: &str| usize::try_from(parse(text)?).map_err(|_| UnitError::TooLarge));
    }
    flag.value_parser(parse)
}
