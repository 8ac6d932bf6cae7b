//! Examples are valid, other names lead to their commands, and mistakes get suggestions.

use clap::{ArgMatches, CommandFactory};
use ursula_cli::format::Format;

use super::*;
use crate::Arguments;

fn program() -> Command {
    complete(Arguments::command())
}

/// The words of a line, as a shell passes them.
fn words_of(line: &str) -> Vec<String> {
    let script = format!("printf '%s\\0' {line}");
    let output = std::process::Command::new("sh").args(["-c", &script]).output().expect("a shell");

    let printed = String::from_utf8(output.stdout).expect("text");
    printed.split_terminator('\0').map(str::to_owned).collect()
}

/// The matches of the innermost command of a line.
fn parse(line: &str) -> Result<ArgMatches, clap::Error> {
    let mut matches = program().try_get_matches_from(words_of(line))?;
    while let Some((_, inner)) = matches.remove_subcommand() {
        matches = inner;
    }
    Ok(matches)
}

fn paths(command: &Command, path: &str) -> Vec<String> {
    let mut found = vec![path.to_owned()];
    for subcommand in command.get_subcommands() {
        found.extend(paths(subcommand, &format!("{path} {}", subcommand.get_name())));
    }
    found
}

#[test]
fn the_command_line_is_consistent() {
    program().debug_assert();
}

#[test]
fn every_example_is_a_valid_command() {
    let mut program = program();
    for example in examples::below("ursula") {
        if let Err(error) = program.try_get_matches_from_mut(words_of(example)) {
            panic!("{example}: {error}");
        }
    }
}

#[test]
fn the_help_of_every_command_has_an_example() {
    let mut program = program();
    for path in paths(&program, "ursula") {
        let help = program.try_get_matches_from_mut(path.split(' ').chain(["--help"])).expect_err("help");
        assert!(help.to_string().contains(&format!("Examples:\n  {path}")), "{path}: {help}");
    }
}

#[test]
fn aliases_lead_to_their_commands() {
    let program = program();
    for (path, aliases) in ALIASES {
        let names: Vec<&str> = path.split(' ').skip(1).collect();
        let (name, groups) = names.split_last().expect("a command");
        let group = groups.iter().fold(&program, |outer, group| outer.find_subcommand(group).expect(path));

        for alias in aliases {
            assert_eq!(group.find_subcommand(alias).map(Command::get_name), Some(*name), "{alias}");
        }
    }
}

#[test]
fn json_is_short_for_the_output_format() {
    for line in ["ursula stream list", "ursula bucket show shop", "ursula cluster status", "ursula fold ls"] {
        let format = |flags: &str| parse(&format!("{line} {flags}")).expect(line).remove_one::<Format>("output");

        assert_eq!(format(""), Some(Format::Text));
        assert_eq!(format("--json"), Some(Format::Json));
        assert_eq!(format("--output json"), Some(Format::Json));
        assert!(parse(&format!("{line} --json --output text")).is_err());
    }
}

#[test]
fn mistakes_get_the_nearest_name() {
    for (line, suggested) in [
        ("ursula straem ls", "'stream'"),
        ("ursula stream apend a", "'append'"),
        ("ursula stream ls --buckt shop", "'--bucket'"),
        ("ursula stream ls --output jsno", "'json'"),
    ] {
        let error = parse(line).expect_err(line).to_string();
        let tip = error.lines().find(|line| line.contains("tip:")).unwrap_or_default();
        assert!(tip.contains(suggested), "{error}");
    }
}

#[test]
fn a_misplaced_first_word_gets_its_place_instead_of_a_similar_command() {
    for (line, tip) in
        [("ursula list", "`ursula stream ls`"), ("ursula --bucket demo stream ls", "follows the command")]
    {
        let error = with_tip(parse(line).expect_err(line), &words_of(line)[1]).to_string();
        assert!(error.contains(tip) && !error.contains("similar") && !error.contains("exists"), "{error}");
    }
}
