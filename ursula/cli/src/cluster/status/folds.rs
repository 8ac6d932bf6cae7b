//! The folds in the status of a cluster: combines what the gateways have reported to the storage nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::{Value, json};
use ursula_proto::admin::v1::FoldStatus;

use crate::cluster::paint::{Paint, size};
use crate::cluster::view::View;

/// The most rows of the table.
const ROWS_MAX: usize = 20;

/// The lines of a table, after an empty one; none without folds.
pub(super) fn lines(view: &View, paint: Paint) -> Vec<String> {
    let folds = combined(view);
    if folds.is_empty() {
        return Vec::new();
    }
    let title = format!("{:<34}{:>12}{:>10}{:>9}  problem", "fold", "busy", "lag", "failing");
    let mut lines = vec![String::new(), paint.title(title)];
    for fold in folds.iter().take(ROWS_MAX) {
        let (name, seconds) = (format!("{}/{}", fold.bucket, fold.name), fold.busy_ms as f64 / 1000.0);
        // Modules choose this text, which must not control the terminal.
        let problem = fold.problem.as_ref().map(|problem| paint.bad(problem.replace(char::is_control, " ")));
        let (lag, problem) = (size(fold.lag_bytes), problem.unwrap_or_default());
        lines.push(format!("{name:<34}{seconds:>10.1} s{lag:>10}{:>9}  {problem}", fold.failing_streams));
    }
    if folds.len() > ROWS_MAX {
        lines.push(format!("and {} more, which --output json lists", folds.len() - ROWS_MAX));
    }
    lines
}

pub(super) fn values(view: &View) -> Vec<Value> {
    let value = |fold: FoldStatus| {
        json!({
            "bucket": fold.bucket,
            "name": fold.name,
            "busy_ms": fold.busy_ms,
            "lag_bytes": fold.lag_bytes,
            "failing_streams": fold.failing_streams,
            "problem": fold.problem,
        })
    };
    combined(view).into_iter().map(value).collect()
}

/// Each fold once: failing ones first, then by lag, then by cost.
fn combined(view: &View) -> Vec<FoldStatus> {
    // Every node has a copy of each report.
    let reports = view.nodes.values().flatten().flat_map(|node| &node.fold_reports);
    let reports: BTreeMap<_, _> = reports.map(|report| (report.gateway, &report.folds)).collect();
    let mut folds = BTreeMap::new();
    for fold in reports.into_values().flatten() {
        let add = |all: &mut FoldStatus| {
            all.busy_ms += fold.busy_ms;
            // Gateways compute the same streams, so a sum would count them twice.
            all.lag_bytes = all.lag_bytes.max(fold.lag_bytes);
            all.failing_streams = all.failing_streams.max(fold.failing_streams);
            all.problem = all.problem.take().or_else(|| fold.problem.clone());
        };
        folds.entry((&fold.bucket, &fold.name)).and_modify(add).or_insert_with(|| fold.clone());
    }
    let mut folds: Vec<FoldStatus> = folds.into_values().collect();
    folds.sort_by_key(|fold| Reverse((fold.failing_streams, fold.lag_bytes, fold.busy_ms)));
    folds
}
