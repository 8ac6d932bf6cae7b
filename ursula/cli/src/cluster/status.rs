//! `ursula cluster status`: prints the state of a cluster once, or repeatedly.

mod erasures;
mod folds;

use std::num::NonZeroU32;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use ursula_common::cluster::{GroupRecord, NodeRecord, NodeState};
use ursula_common::units::{self, UnitError};
use ursula_common::{FeatureLevel, GroupId, NodeId, Zone};
use ursula_proto::Dialer;
use ursula_proto::admin::v1::{NodeStatus, Progress};

use super::paint::{Color, Paint, size};
use super::view::View;
use super::zones::{self, Findings};
use crate::failure::Failure;
use crate::output::Output;

fn pause_seconds(text: &str) -> Result<NonZeroU32, String> {
    let seconds = units::seconds(text).map_err(|error| error.to_string())?;
    let seconds = u32::try_from(seconds).map_err(|_| UnitError::TooLarge.to_string())?;

    NonZeroU32::new(seconds).ok_or_else(|| "the pause must be at least a second".to_owned())
}

/// Flags of `ursula cluster status`.
#[derive(Debug, Args)]
pub(super) struct StatusFlags {
    /// Refresh the status at this interval, until Ctrl-C.
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2", value_parser = pause_seconds)]
    watch: Option<NonZeroU32>,
    /// Exit with 1 unless all is well: each node answers, each group has a leader and its desired replicas, and the
    /// placement has no weakness that can be mended.
    #[arg(long, conflicts_with = "watch")]
    check: bool,
    /// Whether to use colours. `always` overrides NO_COLOR in the environment.
    #[arg(long, value_enum, default_value_t = Color::Auto)]
    color: Color,
}

/// Prints the status. With `check`, the exit code says whether all is well.
pub(super) async fn status(
    output: &Output,
    dialer: &Dialer,
    address: &str,
    flags: &StatusFlags,
) -> Result<ExitCode, Failure> {
    let paint = Paint::new(flags.color);
    let mut view = View::take(dialer, address).await?;
    let Some(pause) = flags.watch else {
        output.result(&text(&view, paint), &value(&view));
        let problems = if flags.check { problems(&view) } else { Vec::new() };
        output.problems(&problems);
        return Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    };
    loop {
        if !output.refresh(&text(&view, paint), &value(&view)) {
            return Ok(ExitCode::SUCCESS);
        }
        tokio::time::sleep(Duration::from_secs(pause.get().into())).await;
        // The node at `address` may be down, so all known nodes are asked.
        view = view.again().await?;
    }
}

pub(crate) fn text(view: &View, paint: Paint) -> String {
    let cluster = &view.cluster;
    let mut out = format!("cluster {}, version {}\n\n", cluster.id, cluster.version);
    let mut line = |line: String| out.extend([line.trim_end(), "\n"]);
    let (zones, findings) = (zones::of(view, None), Findings::of(view));
    // A cluster without zones has no such column.
    let width = zones.values().map(|zone| zone.as_str().len().max("zone".len()) + 2).max();
    let zone_cell = |name: &str| width.map_or_else(String::new, |width| format!("{name:<width$}"));
    let address_width = cluster.member_records().map(|(_, node)| node.address.len() + 2).fold(28, usize::max);
    line(paint.title(format!(
        "{:<6}{:<address_width$}{}{:<10}{:>8}{:>7} {:>9} {:>9}  version",
        "node",
        "address",
        zone_cell("zone"),
        "state",
        "replicas",
        "leads",
        "log",
        "free"
    )));
    for (id, node) in cluster.member_records() {
        let version = match &view.nodes.get(&id) {
            Some(Ok(status)) => status.version.clone(),
            Some(Err(reason)) => paint.bad(format!("does not answer: {reason}")),
            None => String::new(),
        };
        let (replicas, leads) = (cluster.groups_of(id).count(), view.led_by(id).len());
        let state = format!("{:<10}", node.state.name());
        let state = if node.state == NodeState::Active { state } else { paint.busy(state) };
        let disk = view.status(id).and_then(|status| status.disk);
        let [log, free] = [disk.map(|disk| disk.log_bytes), disk.map(|disk| disk.free_bytes)].map(bytes);
        let zone = zone_cell(zones.get(&id).map_or("-", Zone::as_str));
        line(format!(
            "{:<6}{:<address_width$}{zone}{state}{replicas:>8}{leads:>7} {log:>9} {free:>9}  {version}",
            id.to_string(),
            node.address
        ));
    }
    line(String::new());
    let replicas = |record: &GroupRecord| record.replicas.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ");
    let replicas_width = cluster.groups.values().map(|record| replicas(record).len()).fold(14, usize::max);
    line(paint.title(format!(
        "{:<7}{:<8}{:<6}{:<replicas_width$}{:>7}{:>15}  in progress",
        "group", "leader", "term", "replicas", "lag", "not offloaded"
    )));
    for (id, record) in &cluster.groups {
        let name = if *id == GroupId::META { "meta".to_owned() } else { id.to_string() };
        let (leader, term) = match view.leader(*id) {
            Some((node, status)) => (format!("{:<8}", node.to_string()), status.term.to_string()),
            None => (paint.bad("none    "), "-".to_owned()),
        };
        let lag = replication_lag(view, *id).map_or_else(|| "-".to_owned(), |entries| entries.to_string());
        let offload_lag = bytes(offload_lag(view, *id));
        let replicas = replicas(record);
        let change = change_in_progress(view, *id, paint);
        line(format!("{name:<7}{leader}{term:<6}{replicas:<replicas_width$}{lag:>7}{offload_lag:>15}  {change}"));
    }
    folds::lines(view, paint).into_iter().for_each(&mut line);
    let erasing = erasures::pending(view).filter(|pending| !erasures::is_overdue(pending)).map(erasures::sentence);
    let levels = [limited_level(view), old_gateway(view)].into_iter().flatten();
    for risk in findings.risks().into_iter().chain(erasing).chain(levels).chain(drained(view)) {
        line(String::new());
        line(paint.busy(risk));
    }
    for report in findings.problems().into_iter().chain(view.reports().into_iter().map(|report| report.message)) {
        line(String::new());
        line(paint.bad(report));
    }
    out
}

/// Says what a forgotten `undrain` holds up.
fn drained(view: &View) -> impl Iterator<Item = String> {
    view.cluster.drained().map(|node| {
        format!("node {node} is drained: rebalancing and the replacement of lost disks wait until it is undrained or removed")
    })
}

/// Says that a gateway needs an upgrade, because the table has only nodes.
fn old_gateway(view: &View) -> Option<String> {
    let has_old_gateway = view.nodes.values().flatten().any(|status| status.has_old_gateway);
    let latest = FeatureLevel::LATEST;

    has_old_gateway.then(|| format!("a connected gateway lacks feature level {latest}, and needs an upgrade"))
}

/// Names the nodes that run this version and yet report a lower feature level, which the table does not show.
fn limited_level(view: &View) -> Option<String> {
    let is_limited = |status: &&NodeStatus| {
        status.version == env!("CARGO_PKG_VERSION") && FeatureLevel(status.feature_level) < FeatureLevel::LATEST
    };
    let nodes: Vec<String> =
        view.nodes.values().flatten().filter(is_limited).map(|status| status.node.to_string()).collect();
    let latest = FeatureLevel::LATEST;
    let effect = match view.cluster.feature_level < latest {
        true => format!("keeps the feature level below {latest}: requests that need it get `upgrade_pending`"),
        false => "is below the level of the cluster: remove it, or the node cannot replace a lost disk".to_owned(),
    };
    (!nodes.is_empty()).then(|| format!("`feature_level_max` of node {} {effect}", nodes.join(", ")))
}

fn change_in_progress(view: &View, group: GroupId, paint: Paint) -> String {
    match view.in_place(group) {
        Ok(()) => String::new(),
        Err(what) => match view.leader(group) {
            Some((_, leader)) if leader.stuck => paint.bad(format!("stuck: {what}")),
            Some(_) => paint.busy(what),
            None => paint.bad(what),
        },
    }
}

fn bytes(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "-".to_owned(), size)
}

/// The replication lag of the slowest member, as its leader knows it.
fn replication_lag(view: &View, group: GroupId) -> Option<u64> {
    let (_, leader) = view.leader(group)?;
    let lacks = |progress: &Progress| leader.last.saturating_sub(progress.matched);
    Some(leader.progress.iter().map(lacks).max().unwrap_or(0))
}

/// The offload lag of a group: bytes that would be lost with all disks.
fn offload_lag(view: &View, group: GroupId) -> Option<u64> {
    view.leader(group)?.1.unpacked_bytes
}

/// Everything that is wrong, in sentences.
pub(crate) fn problems(view: &View) -> Vec<String> {
    view.problems().into_iter().map(|problem| problem.message).collect()
}

fn refused(status: &NodeStatus) -> Vec<Value> {
    status.refused.iter().map(|refused| json!({ "group": refused.group, "reason": refused.reason })).collect()
}

pub(crate) fn value(view: &View) -> Value {
    let (zones, findings) = (zones::of(view, None), Findings::of(view));
    let node = |(id, node): (NodeId, &NodeRecord)| {
        let answer = view.nodes.get(&id);
        let disk = view.status(id).and_then(|status| status.disk);
        json!({
            "id": id.0,
            "address": &*node.address,
            "zone": zones.get(&id).map(Zone::as_str),
            "state": node.state.name(),
            "incarnation": format!("{:016x}", node.incarnation),
            "version": answer.and_then(|answer| answer.as_ref().ok()).map(|status| status.version.clone()),
            "feature_level": answer.and_then(|answer| answer.as_ref().ok()).map(|status| status.feature_level),
            "unreachable": answer.and_then(|answer| answer.as_ref().err()),
            "replicas": view.cluster.groups_of(id).count(),
            "leads": view.led_by(id).len(),
            "log_bytes": disk.map(|disk| disk.log_bytes),
            "disk_free_bytes": disk.map(|disk| disk.free_bytes),
            "disk_full": disk.map(|disk| disk.full),
            "store_failing": view.status(id).and_then(|status| status.store_failing),
            "unfit_to_lead": view.status(id).map(|status| status.unfit.clone()),
            "clock_ahead_ms": view.status(id).map(|status| status.clock_ahead_ms),
            "refused": answer.and_then(|answer| answer.as_ref().ok()).map(refused),
        })
    };
    let group = |(id, record): (&GroupId, &GroupRecord)| {
        let leader = view.leader(*id);
        json!({
            "id": id.0,
            "leader": leader.map(|(node, _)| node.0),
            "term": leader.map(|(_, status)| status.term),
            "replicas": record.replicas.iter().map(|node| node.0).collect::<Vec<_>>(),
            "stopped_by_zone": findings.review.stopped_by.get(id).map(Zone::as_str),
            "behind": replication_lag(view, *id),
            "unpacked_bytes": offload_lag(view, *id),
            "damaged_objects": leader.map(|(_, status)| status.damaged_objects.clone()),
            "in_place": view.in_place(*id).is_ok(),
            "under_way": view.in_place(*id).err(),
            "stuck": leader.is_some_and(|(_, status)| status.stuck),
        })
    };
    json!({
        "cluster": view.cluster.id.to_string(),
        "version": view.cluster.version,
        "feature_level": view.cluster.feature_level.0,
        "nodes": view.cluster.member_records().map(node).collect::<Vec<_>>(),
        "groups": view.cluster.groups.iter().map(group).collect::<Vec<_>>(),
        "folds": folds::values(view),
        "erasures": erasures::value(view),
        "problems": problems(view),
    })
}
