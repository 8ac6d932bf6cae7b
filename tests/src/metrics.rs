//! Metrics in the text format of Prometheus.

use crate::wait::observe;
use crate::{Http, address_of};

/// The metrics of a process at one moment.
#[derive(Debug, Clone)]
pub struct Metrics(String);

impl Metrics {
    /// Fetches the metrics.
    ///
    /// # Panics
    /// If the URL does not serve metrics.
    pub fn fetch(url: &str) -> Metrics {
        let (_, path) = address_of(url);
        // Not `request`: a failed wait should print the values that it asked for, not the beginning of all metrics.
        let mut http = Http::connect(url);
        http.send_request("GET", path, &[], "");
        let response = http.response(false);
        assert_eq!(response.status, 200, "{url}");
        Metrics(response.text())
    }

    /// The whole page.
    pub fn text(&self) -> &str {
        &self.0
    }

    /// The value of a metric, summed over its labels.
    ///
    /// # Panics
    /// If the metric does not exist.
    pub fn value(&self, name: &str) -> f64 {
        let value = |line: &str| {
            let rest = line.strip_prefix(name)?;
            let is_this = rest.starts_with([' ', '{']);
            is_this.then(|| rest.rsplit(' ').next()?.parse::<f64>().ok()).flatten()
        };
        let values: Vec<f64> = self.0.lines().filter_map(value).collect();
        assert!(!values.is_empty(), "no metric {name} in:\n{}", self.0);
        let sum = values.iter().sum();
        observe(|| format!("{name} is {sum}"));
        sum
    }
}

#[cfg(test)]
mod tests;
