//! What a restore prints: its progress, its plan and its result.

use serde_json::{Value, json};
use tokio::time::Instant;
use ursula_cli::failure::Failure;
use ursula_cli::output::Output;
use ursula_common::cluster::Cluster;
use ursula_restore::{Backup, Damage, Guide, Plan, Restored, SkippedStream, Source};

use crate::backup::{damage_json, failed, groups_json, groups_text};

pub(super) struct Report<'a> {
    pub(super) output: &'a Output,
    begun: Instant,
}

impl Report<'_> {
    pub(super) fn new(output: &Output) -> Report<'_> {
        Report { output, begun: Instant::now() }
    }

    /// The result of a dry run.
    pub(super) fn preview(&self, source: &Source, cluster: &Cluster, damages: &[Damage]) -> Result<(), Failure> {
        let plan = Plan::preview(source, cluster).map_err(failed)?;
        let (streams, groups) = (plan.streams(), plan.groups.len());

        let mut text = groups_text(&source.backup) + &skipped_text(&plan);
        text += &format!("would restore {streams} streams into {groups} groups of cluster {}", cluster.id);
        self.output.result(&text, &self.json(&source.backup, &plan, damages));
        Ok(())
    }

    pub(super) fn result(&self, Restored { backup, plan, is_new }: &Restored, damages: &[Damage]) {
        let (streams, groups) = (plan.streams(), plan.groups.len());
        let verb = if *is_new { "restored" } else { "already restored before:" };

        let text = format!("{verb} {streams} streams in {groups} groups, {:.1} s in all", self.seconds());
        self.output.result(&text, &self.json(backup, plan, damages));
    }

    pub(super) fn json(&self, backup: &Backup, plan: &Plan, damages: &[Damage]) -> Value {
        json!({
            "from": backup.cluster.to_string(),
            "to": plan.cluster.to_string(),
            "groups": groups_json(backup),
            "damages": damages.iter().map(damage_json).collect::<Vec<_>>(),
            "streams": plan.streams(),
            "left_out": plan.skipped.iter().map(skipped_json).collect::<Vec<_>>(),
            "shortened": plan.shortened.iter().map(skipped_json).collect::<Vec<_>>(),
            "seconds": self.seconds(),
        })
    }

    pub(super) fn seconds(&self) -> f64 {
        self.begun.elapsed().as_secs_f64()
    }
}

impl Guide for Report<'_> {
    fn progress(&self, line: &str) {
        self.output.progress(line);
    }

    fn warning(&self, line: &str) {
        self.output.warning(line);
    }

    fn planned(&self, backup: &Backup, plan: &Plan) {
        self.output.progress((groups_text(backup) + &skipped_text(plan)).trim_end());
    }
}

pub(super) fn skipped_text(plan: &Plan) -> String {
    let mut text = String::new();
    for (what, streams) in [("skipped", &plan.skipped), ("shortened", &plan.shortened)] {
        for SkippedStream { group, key, why } in streams {
            text += &format!("{what}: stream {} (group {group}): {why}\n", key.label());
        }
    }
    text
}

fn skipped_json(out: &SkippedStream) -> Value {
    json!({ "stream": out.key.label(), "group": out.group.0, "why": out.why })
}
