//! The paths below `__ds/otlp`.

/// What a request of OTLP has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// Spans.
    Traces,
    /// Log records.
    Logs,
    /// They are dropped. Exporters send them to the same endpoint, and log each refusal.
    Metrics,
}

/// The prefix and the signal in what follows `__ds/otlp/` in a path.
pub(super) fn endpoint(path: &str) -> Option<(String, Signal)> {
    let signals = [("v1/traces", Signal::Traces), ("v1/logs", Signal::Logs), ("v1/metrics", Signal::Metrics)];
    let (prefix, signal) = signals.into_iter().find_map(|(end, signal)| Some((path.strip_suffix(end)?, signal)))?;
    // Some exporters keep a slash at the end of their endpoint, and add another one.
    let folder = prefix.trim_end_matches('/');
    let is_whole = prefix.is_empty() || folder != prefix;
    is_whole.then(|| (if folder.is_empty() { String::new() } else { format!("{folder}/") }, signal))
}
