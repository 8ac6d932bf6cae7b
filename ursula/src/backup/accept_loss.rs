//! `ursula backup accept-loss`: lets the leader of a group replace damaged objects without the bytes that no source has.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use tokio::time::{Instant, sleep};
use ursula_cli::failure::Failure;
use ursula_cli::format::Format;
use ursula_cli::output::Output;
use ursula_restore::LostObject;

use super::store::{StoreFlags, open, store_url};
use super::{PATIENCE, failed};

/// The time between two checks whether an object is replaced.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Flags of `ursula backup accept-loss`.
#[derive(Debug, Args)]
pub(super) struct AcceptLossFlags {
    /// The objects, as the log and `ursula cluster status` name them.
    #[arg(value_name = "OBJECT", required = true)]
    objects: Vec<LostObject>,
    /// Object store of the running cluster or server, like its setting `store`.
    #[arg(long, value_name = "URL", value_parser = store_url)]
    store: String,
    #[command(flatten)]
    options: StoreFlags,
    /// How long to wait until the objects are replaced. The loss stays accepted after that.
    #[arg(long, value_name = "SECONDS", default_value_t = PATIENCE.as_secs(), value_parser = ursula_common::units::seconds)]
    timeout: u64,
    /// Output format. With json, one object on standard output; progress goes to standard error.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    pub(super) output: Format,
}

pub(super) async fn run(flags: &AcceptLossFlags, output: &Output) -> Result<ExitCode, Failure> {
    let patience = Duration::from_secs(flags.timeout);
    let store = open(&flags.options.location(&flags.store), patience).await?;

    for object in &flags.objects {
        if !object.is_damaged(&*store).await.map_err(failed)? {
            return Err(Failure::refused(format!(
                "no leader has found {object} damaged in {}, and nothing was changed. If `ursula backup verify` names it, restart the \
                 nodes with scrub_interval_ms = 60000, so that they check all objects and repair what they can",
                flags.store
            )));
        }
    }
    for object in &flags.objects {
        object.accept(&*store).await.map_err(failed)?;
    }

    let began = Instant::now();
    for object in &flags.objects {
        output.progress(&format!("waiting until the leader has replaced {object}"));

        while object.is_damaged(&*store).await.map_err(failed)? {
            if began.elapsed() >= patience {
                return Err(Failure::late(format!(
                    "not done in time: the loss is accepted, but {object} is not replaced yet. That needs a running \
                     leader; its log names other obstacles"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    let names: Vec<String> = flags.objects.iter().map(LostObject::to_string).collect();
    let text = format!("replaced {}; `ursula backup verify` lists the gaps", names.join(", "));
    output.result(&text, &json!({ "objects": names }));
    Ok(ExitCode::SUCCESS)
}
