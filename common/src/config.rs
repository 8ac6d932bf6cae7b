//! Declares and loads the settings of a program: defaults, then a TOML file, then the environment, then flags.
//!
//! [`settings!`](crate::settings) declares each setting once. An unknown key is an error in every source, so that a typo is
//! never a silent default.

#[cfg(feature = "cli")]
mod cluster_tls;
mod declare;
mod hints;
mod migrate;
mod notation;
mod paths;

use std::path::{Path, PathBuf};

use figment::error::Kind;
use figment::providers::{Env, Format, Serialized, Toml};
use figment::value::{Dict, Map, Value};
use figment::{Figment, Metadata, Profile, Provider};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoding;
#[cfg(feature = "cli")]
pub use cluster_tls::{ClusterTlsSettings, TlsMode};
pub use declare::{Setting, help};
use notation::WrongValue;
#[cfg(feature = "cli")]
pub use notation::flag_with_notations;
pub use notation::socket_address;

/// Why settings cannot be used; the text names the key and the source that set it.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file is missing or cannot be read.
    #[error("cannot read the configuration file {path}: {source}")]
    File {
        /// The file.
        path: String,
        /// The error of the system.
        source: std::io::Error,
    },
    /// The file is not text, or not TOML.
    #[error("the configuration is not valid: {0}")]
    Syntax(String),
    /// A value is missing or has the wrong type, or its key does not exist.
    #[error("the configuration is not valid: {0}")]
    Value(String),
    /// Values are out of range or contradict each other.
    #[error("the configuration is not valid: {0}")]
    Rule(String),
}

/// Settings of one program.
pub trait Settings: Serialize + DeserializeOwned + Default {
    /// The environment variables `<prefix><KEY>` set keys.
    const ENV_PREFIX: &'static str;
    /// The declared settings of each table of the file; the name of the top level is empty.
    const TABLES: &'static [(&'static str, &'static [Setting])] = &[];
    /// Tables whose keys are also set by the variables of another program, each with its prefix. [`Self::ENV_PREFIX`]
    /// overrides them.
    const TABLE_ENV_PREFIXES: &'static [(&'static str, &'static str)] = &[];

    /// Checks ranges, and settings that depend on each other.
    ///
    /// # Errors
    /// A sentence that names the setting and the values that are allowed.
    fn check(&self) -> Result<(), String>;

    /// The setting `memory_bytes`, from which the defaults of other settings derive.
    fn memory_bytes(&self) -> Option<usize> {
        None
    }

    /// Reads the keys, certificates and tokens that the settings name, as a start does. Connects to nothing.
    ///
    /// # Errors
    /// A sentence that names the file.
    fn check_files(&self) -> Result<(), String> {
        Ok(())
    }

    /// Refuses to lose or expose data, unless a setting accepts that risk. Settings that fail can still be printed.
    ///
    /// # Errors
    /// A sentence that names the danger, the remedy, and the setting that accepts the risk.
    fn check_risks(&self) -> Result<(), String> {
        Ok(())
    }

    /// What is valid, but exceeds the limits of the process. Each sentence names both figures.
    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }
}

/// Checks settings that [`read`] has returned.
///
/// # Errors
/// [`ConfigError::Rule`].
pub fn checked<S: Settings>(settings: S) -> Result<S, ConfigError> {
    settings.check().map_err(ConfigError::Rule)?;
    Ok(settings)
}

/// Merges defaults, `file`, the environment and `flags`, and checks the result.
///
/// # Errors
/// [`ConfigError`] for an unreadable file, an unknown key or a wrong value.
pub fn load<S: Settings>(file: Option<&Path>, flags: &impl Serialize) -> Result<S, ConfigError> {
    checked(read(file, flags)?)
}

/// Merges defaults, `file`, the environment and `flags`. A flag that is `None` sets nothing. The key of a flag may name its
/// table, as in `gateway.listen`.
///
/// # Errors
/// [`ConfigError`] for an unreadable file, an unknown key or a value of the wrong type.
pub fn read<S: Settings>(file: Option<&Path>, flags: &impl Serialize) -> Result<S, ConfigError> {
    let file = file.map(File::read).transpose()?;
    let refuse = |source: &str, WrongValue { key, why }| {
        ConfigError::Value(format!("{}: {why}", place::<S>(&key, source, file.as_ref())))
    };

    let mut sources = Vec::new();
    sources.extend(file.as_ref().map(Source::of_file));
    sources.extend(S::TABLE_ENV_PREFIXES.iter().map(|(table, prefix)| Source::of_environment(prefix).within(table)));
    sources.push(Source::of_environment(S::ENV_PREFIX));
    sources.push(Source::of(Serialized::defaults(flags)).with_tables());

    let mut figment = Figment::from(Serialized::defaults(S::default()));
    let mut ambiguous_paths = Vec::new();
    for mut source in sources {
        let name = source.metadata.name.clone();
        source.normalise().map_err(|wrong| refuse(&name, wrong))?;
        ambiguous_paths.extend(source.resolve_paths());
        figment = figment.merge(source);
    }

    let is_in_effect = |path: &WrongValue| figment.find_metadata(&path.key).is_some_and(|source| source.name == FILE);
    if let Some(path) = ambiguous_paths.into_iter().find(is_in_effect) {
        return Err(refuse(FILE, path));
    }

    figment.extract().map_err(|error| ConfigError::Value(explain::<S>(&error, file.as_ref())))
}

/// The name of the source that is a file. Variables have the name of their prefix.
const FILE: &str = "file";

/// What one source sets.
struct Source {
    metadata: Metadata,
    /// What its paths are relative to, unless that is the current directory.
    folder: Option<PathBuf>,
    data: Result<Map<Profile, Dict>, figment::Error>,
}

impl Source {
    fn of(provider: impl Provider) -> Source {
        Source { metadata: provider.metadata(), folder: None, data: provider.data() }
    }

    fn of_file(file: &File) -> Source {
        let folder = paths::folder_of(Path::new(&file.path));
        Source { metadata: Metadata::named(FILE), folder, data: Toml::string(&file.text).data() }
    }

    fn of_environment(prefix: &'static str) -> Source {
        let variables = Env::prefixed(prefix).filter(move |key| !is_service_link(prefix, key.as_str()));
        Source { metadata: Metadata::named(prefix), folder: None, data: variables.data() }
    }

    /// Moves all keys into a table.
    fn within(mut self, table: &str) -> Source {
        for keys in self.data.iter_mut().flat_map(Map::values_mut).filter(|keys| !keys.is_empty()) {
            *keys = Dict::from([(table.to_owned(), std::mem::take(keys).into())]);
        }
        self
    }

    /// See [`paths::resolve`].
    fn resolve_paths(&mut self) -> Vec<WrongValue> {
        let Some(folder) = &self.folder else { return Vec::new() };
        self.data.iter_mut().flat_map(Map::values_mut).flat_map(|top| paths::resolve(top, "", folder)).collect()
    }

    /// Drops flags that were not given, and moves each key `table.key` into its table.
    fn with_tables(mut self) -> Source {
        for flags in self.data.iter_mut().flat_map(Map::values_mut) {
            for (path, value) in std::mem::take(flags) {
                match path.split_once('.') {
                    _ if matches!(value, Value::Empty(..)) => {}
                    None => drop(flags.insert(path, value)),
                    Some((table, key)) => {
                        let table = flags.entry(table.to_owned()).or_insert_with(Dict::new);
                        if let Value::Dict(_, table) = table {
                            table.insert(key.to_owned(), value);
                        }
                    }
                }
            }
        }
        self
    }

    fn normalise(&mut self) -> Result<(), WrongValue> {
        self.data.iter_mut().flat_map(Map::values_mut).try_for_each(|top| notation::normalise(top, ""))
    }
}

impl Provider for Source {
    fn metadata(&self) -> Metadata {
        self.metadata.clone()
    }

    fn data(&self) -> Result<Map<Profile, Dict>, figment::Error> {
        self.data.clone()
    }
}

/// A configuration file.
struct File {
    path: String,
    text: String,
}

impl File {
    fn read(path: &Path) -> Result<File, ConfigError> {
        let bytes = std::fs::read(path);
        let path = path.display().to_string();
        let bytes = bytes.map_err(|source| ConfigError::File { path: path.clone(), source })?;
        let text = encoding::decode(&bytes).map_err(|error| ConfigError::Syntax(format!("{path}: {error}")))?;
        if let Err(error) = toml::from_str::<toml::Table>(&text) {
            let line = text[..error.span().map_or(0, |span| span.start)].matches('\n').count() + 1;
            let hint = text.lines().nth(line - 1).and_then(hints::for_syntax_error);

            let mut why = error.message().replace('\n', ", ");
            if let Some(hint) = hint {
                why = format!("{why}; {hint}");
            }
            return Err(ConfigError::Syntax(format!("{path}, line {line}: {why}")));
        }
        Ok(File { path, text })
    }

    /// The line that sets a key, such as `gateway.listen`.
    fn line_of(&self, key: &str) -> Option<usize> {
        let mut table = String::new();
        let sets = |line: &str| {
            let line = line.trim();
            if let Some(name) = line.strip_prefix('[').and_then(|line| line.split(']').next()) {
                table = format!("{}.", name.trim());
                return table.trim_end_matches('.') == key;
            }
            line.split_once('=').is_some_and(|(name, _)| format!("{table}{}", name.trim().trim_matches('"')) == key)
        };
        self.text.lines().position(sets).map(|line| line + 1)
    }
}

/// Describes a wrong value: its source, its key as written there, and the reason.
fn explain<S: Settings>(error: &figment::Error, file: Option<&File>) -> String {
    let mut key = error.path.join(".");
    let why = match &error.kind {
        Kind::UnknownField(name, known) => {
            if error.path.last() != Some(name) {
                key = [&*key, name].into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(".");
            }
            format!("there is no such key; {}", hints::for_unknown_key(name, known, S::TABLES))
        }
        kind => kind.to_string(),
    };
    let source = match error.origins() {
        [origin] => &origin.metadata.name,
        _ => "",
    };
    format!("{}: {why}", place::<S>(&key, source, file))
}

/// A key, after the file and line or the environment variable that set it.
fn place<S: Settings>(key: &str, source: &str, file: Option<&File>) -> String {
    let variable = |depth| key.split('.').nth(depth).unwrap_or_default().to_ascii_uppercase();
    let is_of_table = S::TABLE_ENV_PREFIXES.iter().any(|(_, prefix)| *prefix == source);

    match file.filter(|_| source == FILE) {
        Some(file) => {
            let line = file.line_of(key).map(|line| format!(", line {line}")).unwrap_or_default();
            format!("{}{line}: {key}", file.path)
        }
        None if source == S::ENV_PREFIX => format!("{source}{}: {key}", variable(0)),
        None if is_of_table => format!("{source}{}: {key}", variable(1)),
        None => key.to_owned(),
    }
}

/// Whether a variable comes from Kubernetes, which sets `<NAME>_SERVICE_HOST`, `<NAME>_PORT` and the like for each service.
/// The name of a service may begin like our prefix, and go on with other words. A mistaken `<PREFIX>METRICS_PORT=9000` is no such
/// variable, because Kubernetes gives ports as URLs.
fn is_service_link(prefix: &str, key: &str) -> bool {
    let is_url = || std::env::var(format!("{prefix}{key}")).is_ok_and(|value| value.contains("://"));
    let key = key.to_ascii_lowercase();
    let words: Vec<&str> = key.split('_').collect();
    match words[..] {
        ["port", ..] | ["service", _, ..] => true,
        [.., "port"] if is_url() => true,
        _ => {
            words.windows(2).any(|words| matches!(words, ["service", "host" | "port"]))
                || words.windows(3).any(|words| matches!(words, ["port", _, "tcp" | "udp" | "sctp"]))
        }
    }
}

/// The settings as a TOML file that [`load`] reads.
///
/// # Panics
/// If a setting has a type that TOML lacks: a mistake in the program.
pub fn to_toml<S: Settings>(settings: &S) -> String {
    toml::to_string_pretty(settings).expect("settings are tables of plain values")
}

/// Words in the names of keys whose values are secret.
const SECRET: [&str; 4] = ["secret", "password", "token", "credential"];

/// The settings as TOML without secret values, for the operations listener.
pub fn shown<S: Settings>(settings: &S) -> String {
    let (mut shown, mut is_in_secret_table, mut is_in_secret_list) = (String::new(), false, false);
    let is_secret = |key: &str| SECRET.iter().any(|word| key.contains(word));
    for line in to_toml(settings).lines() {
        if is_in_secret_list {
            is_in_secret_list = line != "]";
            continue;
        }
        if line.starts_with('[') {
            is_in_secret_table = is_secret(line);
        }
        match line.split_once(" = ") {
            Some((key, value)) if is_in_secret_table || (is_secret(key) && value.parse::<bool>().is_err()) => {
                is_in_secret_list = value == "[";
                shown += &format!(
                    "{key} = \"left out\"
"
                );
            }
            Some(_) | None => {
                shown += &format!(
                    "{line}
"
                )
            }
        }
    }
    shown
}

#[cfg(test)]
mod tests;
