//! Completes the derived command line with what all commands have: other names, `--json`, and examples in the help.

mod examples;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgAction, Command};

/// Other names of commands, which users of other programs try. The help shows the first one.
const ALIASES: [(&str, &[&str]); 26] = [
    ("ursula dev", &["serve", "server"]),
    ("ursula bucket", &["buckets"]),
    ("ursula bucket ls", &["list"]),
    ("ursula bucket create", &["add", "new"]),
    ("ursula bucket show", &["info", "view", "get", "describe"]),
    ("ursula bucket update", &["edit", "change"]),
    ("ursula bucket delete", &["rm", "remove"]),
    ("ursula stream", &["streams"]),
    ("ursula stream ls", &["list"]),
    ("ursula stream create", &["add", "new"]),
    ("ursula stream append", &["write"]),
    ("ursula stream read", &["cat"]),
    ("ursula stream tail", &["follow", "watch"]),
    ("ursula stream grep", &["search"]),
    ("ursula stream head", &["info", "show", "describe"]),
    ("ursula stream delete", &["rm", "remove"]),
    ("ursula subscription", &["subscriptions"]),
    ("ursula subscription ls", &["list"]),
    ("ursula subscription create", &["add", "new"]),
    ("ursula subscription show", &["info", "view", "get", "describe"]),
    ("ursula subscription update", &["edit", "change"]),
    ("ursula subscription delete", &["rm", "remove"]),
    ("ursula fold", &["folds"]),
    ("ursula fold ls", &["list"]),
    ("ursula fold rm", &["delete", "remove"]),
    ("ursula completions", &["completion"]),
];

/// First words that belong elsewhere, and where. The nearest name of a command would mislead.
const MISPLACED: [(&[&str], &str); 5] = [
    (&["ls", "list"], "`ursula stream ls` lists streams, and `ursula bucket ls` buckets"),
    (&["read", "tail", "append", "create", "cat", "rm", "delete"], "commands for streams begin with `ursula stream`"),
    (&["status"], "`ursula cluster status` describes a cluster, and the console shows the status of `ursula dev`"),
    (&["version"], "`ursula --version` prints the version"),
    (&["--url", "--bucket"], "this flag follows the command, as in `ursula stream ls --bucket shop`"),
];

/// Replaces the suggestion of an error if the first word of the command line belongs elsewhere.
pub(crate) fn with_tip(mut error: clap::Error, first_word: &str) -> clap::Error {
    let Some((_, tip)) = MISPLACED.iter().find(|(words, _)| words.contains(&first_word)) else { return error };

    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
    error
}

/// The whole command line, from that which is derived for the program.
pub(crate) fn complete(program: Command) -> Command {
    complete_at(program, "ursula")
}

/// `path` has the words that lead to the command, such as `ursula stream ls`.
fn complete_at(command: Command, path: &str) -> Command {
    let command = command.mut_subcommands(|subcommand| {
        let path = format!("{path} {}", subcommand.get_name());
        complete_at(subcommand, &path)
    });

    let command = with_json_flag(with_aliases(command, path));
    let examples = examples::help(path, command.has_subcommands());
    command.after_help(examples)
}

fn with_aliases(command: Command, path: &str) -> Command {
    let Some((_, [shown, hidden @ ..])) = ALIASES.iter().find(|(of, _)| *of == path) else { return command };

    command.visible_alias(*shown).aliases(hidden.iter().copied())
}

/// Adds `--json` to a command that has `--output`. A flag for all subcommands is left to its owner: in `bench`, `--json` chooses
/// the load.
fn with_json_flag(command: Command) -> Command {
    let has_own_output = command.get_arguments().any(|flag| flag.get_id() == "output" && !flag.is_global_set());
    if !has_own_output {
        return command;
    }

    let json = Arg::new("json").long("json").action(ArgAction::SetTrue).help("The same as --output json");
    let command = command.arg(json.conflicts_with("output"));
    command.mut_arg("output", |output| output.default_value_if("json", "true", "json"))
}

#[cfg(test)]
mod tests;
