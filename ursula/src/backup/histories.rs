//! Reports a store with two histories, and lets the operator choose one. No command may choose silently.

use std::time::Duration;

use clap::ValueEnum;
use serde_json::{Value, json};
use ursula_cli::failure::Failure;
use ursula_cli::output::Output;
use ursula_restore::{Source, Split};

use super::{SourceFlags, failed, text_of};

/// What two histories mean, and what to do.
pub(super) const ADVICE: &str = "the store has two histories, because a server ran on an outdated copy of its data directory. \
                                 A restore can have only one: `--history earlier` takes what was stored before that copy was \
                                 started, and `--history later` what it has stored. Restore each to lose nothing";

/// One of two histories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum History {
    Earlier,
    Later,
}

impl SourceFlags {
    /// Like [`SourceFlags::read`], but refuses a store with two histories unless the flags choose one.
    pub(crate) async fn read_one_history(&self, output: &Output, patience: Duration) -> Result<Source, Failure> {
        let (found, splits) = self.read_histories(output, patience).await?;
        if splits.is_empty() {
            return Ok(found);
        }
        Err(Failure::refused(format!("{}nothing was restored: {ADVICE}", splits_text(&splits))))
    }

    /// Reads the history that the flags choose. Without a choice, it returns the groups that have two.
    pub(super) async fn read_histories(
        &self,
        output: &Output,
        patience: Duration,
    ) -> Result<(Source, Vec<Split>), Failure> {
        let found = self.read(output, patience).await?;
        let splits = found.backup.splits(&*found.store).await.map_err(failed)?;
        let Some(history) = self.history.filter(|_| !splits.is_empty()) else { return Ok((found, splits)) };

        let newest = splits.iter().map(|split| match history {
            History::Earlier => split.earlier.id,
            History::Later => split.later.id,
        });
        let backup = found.backup.with_histories(&found.store, self.at, newest).await.map_err(failed)?;
        Ok((self.source(found.store, backup), Vec::new()))
    }
}

/// A line for each group.
pub(super) fn splits_text(splits: &[Split]) -> String {
    let line = |Split { earlier, later }: &Split| {
        let [first, second] = [earlier, later].map(|head| format!("object {} from {}", head.id, text_of(head.made)));
        format!(
            "group {} has two histories: the earlier ends with {first}, the later with {second}\n",
            earlier.id.group
        )
    };
    splits.iter().map(line).collect()
}

pub(super) fn split_json(Split { earlier, later }: &Split) -> Value {
    let [first, second] =
        [earlier, later].map(|head| json!({ "object": head.id.to_string(), "made": text_of(head.made) }));
    json!({ "group": earlier.id.group.0, "earlier": first, "later": second })
}
