//! Logs of a server process, on standard error. The newest lines are also kept in memory for the page `/log`, without the
//! names and content of streams.

mod private;
mod reasons;

use std::collections::VecDeque;
use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tracing::Subscriber;
use tracing_subscriber::fmt::writer::MakeWriterExt;
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{EnvFilter, Layer, fmt, registry, reload};

use private::{PublicFields, public_json};
pub use reasons::LoggedReasons;

/// The target of the lines of the audit log.
pub const AUDIT_TARGET: &str = "ursula::audit";
/// Memory for the newest lines. The oldest ones are dropped first.
const RECENT_BYTES_MAX: usize = 256 << 10;

/// Replaces the filter that [`start`] has set.
type Reload = Box<dyn Fn(EnvFilter) -> Result<(), &'static str> + Send + Sync>;

static RELOAD: OnceLock<Reload> = OnceLock::new();
static RECENT: Mutex<Recent> = Mutex::new(Recent { lines: VecDeque::new(), bytes: 0 });

/// The format of a line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people. In colour on a terminal, unless NO_COLOR is set.
    #[default]
    Text,
    /// One JSON object, for log collectors.
    Json,
}

/// Starts logging with `filter`, unless `RUST_LOG` overrides it. Called once in a process.
pub fn start(filter: &str, format: LogFormat) {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| filter.into());
    let (filter, handle) = reload::Layer::new(with_audit(filter));
    // Fails only on a second call, and then `init` panics anyway.
    let _ = RELOAD.set(Box::new(move |filter| handle.reload(with_audit(filter)).map_err(|_| "cannot be changed now")));
    let logs = registry().with(filter);
    match format {
        LogFormat::Text => {
            let colours = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|no| no.is_empty());
            logs.with(fmt::layer().with_writer(io::stderr).with_ansi(colours)).with(kept_text()).init();
        }
        LogFormat::Json => {
            let writer = io::stderr.and(|| Keep(LogFormat::Json));
            logs.with(fmt::layer().with_writer(writer).json().flatten_event(true)).init();
        }
    }
}

/// Formats each line of text once more, for the memory.
fn kept_text<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    fmt::layer().with_writer(|| Keep(LogFormat::Text)).with_ansi(false).fmt_fields(PublicFields)
}

/// Lets the audit log pass unless the filter names it, so that a quieter log does not switch it off.
fn with_audit(filter: EnvFilter) -> EnvFilter {
    match filter.to_string().contains(AUDIT_TARGET) {
        true => filter,
        false => filter.add_directive(format!("{AUDIT_TARGET}=info").parse().expect("invariant: a valid directive")),
    }
}

/// Changes the filter until the process ends: `PUT /log?filter=debug` on an operations listener. Returns the response
/// body.
///
/// # Errors
/// What is wrong with the parameter, as the rest of a sentence.
pub fn set_filter(query: Option<&str>) -> Result<String, &'static str> {
    let wrong = "must be a filter as in RUST_LOG, such as debug or info,ursula_storage_node=debug";
    let filter =
        query.and_then(|query| query.strip_prefix("filter=")).filter(|filter| !filter.is_empty()).ok_or(wrong)?;
    let parsed = EnvFilter::builder().parse(filter).map_err(|_| wrong)?;
    RELOAD.get().ok_or("cannot be changed here: this process does not log")?(parsed)?;
    Ok(format!("{filter} is logged until the next restart\n"))
}

/// The page `/log` of an operations listener: the newest lines, oldest first.
pub fn recent() -> String {
    let recent = RECENT.lock();
    recent.lines.iter().map(|line| String::from_utf8_lossy(line)).collect()
}

/// The newest lines of the log.
#[derive(Debug)]
struct Recent {
    lines: VecDeque<Box<[u8]>>,
    bytes: usize,
}

impl Recent {
    fn push(&mut self, line: &[u8]) {
        self.bytes += line.len();
        self.lines.push_back(line.into());
        while self.bytes > RECENT_BYTES_MAX {
            self.bytes -= self.lines.pop_front().map_or(self.bytes, |line| line.len());
        }
    }
}

/// Writes each line to [`RECENT`].
struct Keep(LogFormat);

impl io::Write for Keep {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let keep = |line: &[u8]| RECENT.lock().push(line);
        match self.0 {
            LogFormat::Text => keep(line),
            LogFormat::Json => keep(public_json(line).as_bytes()),
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
