//! `ursula backup check-store`: tells whether an object store does what Ursula relies on.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use ursula_cli::failure::Failure;
use ursula_cli::format::Format;
use ursula_cli::output::Output;
use ursula_restore::{Abilities, owner_of, probe};

use super::store::{StoreFlags, about, open, store_url};

/// Flags of `ursula backup check-store`.
#[derive(Debug, Args)]
pub(super) struct CheckStoreFlags {
    /// Object store to check, like the setting `store` of the nodes. A cluster may be using it.
    #[arg(long, value_name = "URL", value_parser = store_url)]
    store: String,
    #[command(flatten)]
    options: StoreFlags,
    /// Output format. With json, one object on standard output.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    pub(super) output: Format,
}

pub(super) async fn run(flags: &CheckStoreFlags, output: &Output) -> Result<ExitCode, Failure> {
    let url = &flags.store;
    let store = open(&flags.options.location(url), Duration::ZERO).await?;
    let owner = owner_of(&*store).await.map_err(about(url))?;
    let abilities = probe(&*store, rand::random()).await.map_err(about(url))?;

    let problems = Vec::from_iter(abilities.problems());
    let mut lines = Vec::from(findings(&abilities).map(str::to_owned));
    lines.push(owner.map_or("no cluster uses it".to_owned(), |owner| format!("cluster {owner} uses it")));
    lines.extend(problems.iter().map(|problem| format!("problem: {problem}")));
    lines.push(format!("{url} is {}", if problems.is_empty() { "suitable" } else { "not suitable" }));

    let value = json!({
        "suitable": problems.is_empty(),
        "cluster": owner.map(|owner| owner.to_string()),
        "has_conditions": abilities.has_conditions,
        "lists_at_once": abilities.lists_at_once,
        "keeps_versions": abilities.versions != Ok(false),
        "problems": problems,
    });
    output.result(&lines.join("\n"), &value);
    Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn findings(abilities: &Abilities) -> [&'static str; 4] {
    let conditions = match abilities.has_conditions {
        true => "it honours If-None-Match",
        false => "it ignores If-None-Match, so a new cluster claims it by a listing",
    };
    let listings = if abilities.lists_at_once { "it lists a new object at once" } else { "its listings lag" };
    let deletions = match (&abilities.deletion, &abilities.versions) {
        (Err(_), _) => "it refuses to delete an object",
        (Ok(()), Ok(false)) => "it deletes objects, and keeps no versions",
        (Ok(()), _) => "it keeps versions of deleted objects, so it needs a lifecycle rule that expires them",
    };

    ["it stores objects, and returns their ranges and sizes", conditions, listings, deletions]
}
