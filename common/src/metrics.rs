//! A registry of metrics. Nothing is global: two nodes in one process have two registries.

use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, Key, Label, Level, Metadata, Recorder};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusRecorder};
#[cfg(target_os = "linux")]
use metrics_process::Collector;
use tokio::task::JoinHandle;

/// Hands out handles to metrics and renders them for Prometheus.
pub struct Registry {
    recorder: PrometheusRecorder,
    /// Sorts the samples of histograms into buckets, also while nothing renders them.
    upkeep: Option<JoinHandle<()>>,
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.upkeep.iter().for_each(JoinHandle::abort);
    }
}

/// The content type of [`Registry::render`]: the text format of Prometheus.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

static METADATA: Metadata<'static> = Metadata::new("ursula", Level::INFO, None);

/// Buckets of counts, such as the ops of a frame.
const COUNTS: [f64; 11] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];
/// Buckets of durations in seconds, from 50 µs to 10 s.
const SECONDS: [f64; 16] =
    [0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];

/// Buckets of sizes in bytes, from 256 B to 256 MiB.
const BYTES: [f64; 11] = {
    let mut bytes = [256.0; 11];
    let mut i = 1;
    while i < bytes.len() {
        bytes[i] = bytes[i - 1] * 4.0;
        i += 1;
    }
    bytes
};

/// How often samples are sorted into buckets. Histograms buffer them without a bound until then.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

impl Registry {
    /// A registry with the version of the build. The name of a histogram decides its buckets: `_seconds` durations, `_bytes`
    /// sizes, others counts. Needs a tokio runtime.
    ///
    /// # Errors
    /// If the buckets are not accepted: a mistake in the program.
    pub fn new() -> Result<Registry, BuildError> {
        let builder = PrometheusBuilder::new()
            .set_buckets(&COUNTS)?
            .set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &SECONDS)?
            .set_buckets_for_metric(Matcher::Suffix("_bytes".into()), &BYTES)?;
        let recorder = builder.build_recorder();
        let handle = recorder.handle();
        let upkeep = tokio::spawn(async move {
            loop {
                tokio::time::sleep(UPKEEP_INTERVAL).await;
                handle.run_upkeep();
            }
        });
        let registry = Registry { recorder, upkeep: Some(upkeep) };
        let version = [("version", env!("CARGO_PKG_VERSION"))];
        registry.gauge_of("ursula_build_info", "Always 1; the label has the version", &version).set(1.0);
        #[cfg(target_os = "linux")]
        metrics::with_local_recorder(&registry.recorder, || Collector::default().describe());
        Ok(registry)
    }

    /// Renders the series that `register` sets, and forgets them. For things that come and go, such as buckets: a registry
    /// keeps each of its series for ever.
    pub fn render_once(register: impl FnOnce(&Registry)) -> String {
        let registry = Registry { recorder: PrometheusBuilder::new().build_recorder(), upkeep: None };
        register(&registry);
        registry.recorder.handle().render()
    }

    /// A counter; its name ends in `_total`.
    pub fn counter(&self, name: &'static str, help: &'static str) -> Counter {
        self.counter_of(name, help, &[])
    }

    /// A counter with labels, which must have few values.
    pub fn counter_of(&self, name: &'static str, help: &'static str, labels: &[(&'static str, &str)]) -> Counter {
        self.recorder.describe_counter(name.into(), None, help.into());
        self.recorder.register_counter(&key(name, labels), &METADATA)
    }

    /// A gauge.
    pub fn gauge(&self, name: &'static str, help: &'static str) -> Gauge {
        self.gauge_of(name, help, &[])
    }

    /// A gauge with labels, which must have few values.
    pub fn gauge_of(&self, name: &'static str, help: &'static str, labels: &[(&'static str, &str)]) -> Gauge {
        self.recorder.describe_gauge(name.into(), None, help.into());
        self.recorder.register_gauge(&key(name, labels), &METADATA)
    }

    /// A histogram.
    pub fn histogram(&self, name: &'static str, help: &'static str) -> Histogram {
        self.histogram_of(name, help, &[])
    }

    /// A histogram with labels, which must have few values.
    pub fn histogram_of(&self, name: &'static str, help: &'static str, labels: &[(&'static str, &str)]) -> Histogram {
        self.recorder.describe_histogram(name.into(), None, help.into());
        self.recorder.register_histogram(&key(name, labels), &METADATA)
    }

    /// The values of counters without labels. It renders all metrics, because the handle of a counter can only add.
    pub fn read_counters<const N: usize>(&self, names: [&str; N]) -> [u64; N] {
        let text = self.recorder.handle().render();

        names.map(|name| {
            let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            value.and_then(|value| value.parse().ok()).unwrap_or_default()
        })
    }

    /// All metrics in the text format of Prometheus, on Linux including those of the process.
    pub fn render(&self) -> String {
        #[cfg(target_os = "linux")]
        metrics::with_local_recorder(&self.recorder, || Collector::default().collect());
        let handle = self.recorder.handle();
        handle.run_upkeep();
        handle.render()
    }
}

/// A counter, gauge or histogram, for [`metrics!`](crate::metrics!).
pub trait Metric {
    /// Registers the series with these labels.
    fn register(registry: &Registry, name: &'static str, help: &'static str, labels: &[(&'static str, &str)]) -> Self;
}

impl Metric for Counter {
    fn register(registry: &Registry, name: &'static str, help: &'static str, labels: &[(&'static str, &str)]) -> Self {
        registry.counter_of(name, help, labels)
    }
}

impl Metric for Gauge {
    fn register(registry: &Registry, name: &'static str, help: &'static str, labels: &[(&'static str, &str)]) -> Self {
        registry.gauge_of(name, help, labels)
    }
}

impl Metric for Histogram {
    fn register(registry: &Registry, name: &'static str, help: &'static str, labels: &[(&'static str, &str)]) -> Self {
        registry.histogram_of(name, help, labels)
    }
}

/// Declares a struct of metrics, each with its name, perhaps a label, and its help. Its function `register` takes the arguments in
/// parentheses, the first of which is the [`Registry`]. All series get the labels in brackets. Other fields come after `with`.
#[macro_export]
macro_rules! metrics {
    (
        $(#[$meta:meta])* $vis:vis struct $name:ident($registry:ident: $registry_type:ty $(, $argument:ident: $type:ty)*) $labels:tt {
            $($field_vis:vis $field:ident: $kind:ident = $series:literal $([$label:literal = $value:literal])?, $help:expr;)*
        }
        $(with { $($(#[$other_meta:meta])* $other_vis:vis $other:ident: $other_type:ty = $init:expr;)* })?
    ) => {
        $(#[$meta])* $vis struct $name {
            $($field_vis $field: $kind,)*
            $($($(#[$other_meta])* $other_vis $other: $other_type,)*)?
        }

        impl $name {
            pub(crate) fn register($registry: $registry_type $(, $argument: $type)*) -> $name {
                let labels: &[(&'static str, &str)] = &$labels;
                $name {
                    $($field: $crate::metrics::Metric::register(&$registry, $series, $help, &[labels, &[$(($label, $value))?]].concat()),)*
                    $($($other: $init,)*)?
                }
            }
        }
    };
}

fn key(name: &'static str, labels: &[(&'static str, &str)]) -> Key {
    let label = |(name, value): &(&'static str, &str)| Label::new(*name, (*value).to_owned());
    Key::from_parts(name, labels.iter().map(label).collect::<Vec<_>>())
}

/// Counts an open connection or call in a gauge until it is dropped.
pub struct OpenGauge(Gauge);

impl OpenGauge {
    /// Adds one to the gauge.
    pub fn new(gauge: Gauge) -> OpenGauge {
        gauge.increment(1.0);
        OpenGauge(gauge)
    }
}

impl Drop for OpenGauge {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}
