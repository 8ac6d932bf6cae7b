//! `docs/reference/configuration.md` has the settings as they are declared. With `URSULA_UPDATE_DOCS` in the environment, the test writes
//! its tables.

use std::fs;

use clap::{Args, Command};
use ursula_cli::cluster::paint::size;
use ursula_gateway::GatewayFlags;
use ursula_storage_node::NodeFlags;

use super::*;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/configuration.md");

/// A table for each group of settings.
fn tables<S: Settings>(settings: &[Setting], flags: &Command) -> String {
    let defaults = config::to_toml(&S::default());
    let default = |setting: &Setting| {
        let value = defaults.lines().find_map(|line| line.strip_prefix(setting.key)?.strip_prefix(" = "));
        match (setting.default, value) {
            (Some(words), _) => words.to_owned(),
            (None, None) => "none".to_owned(),
            (None, Some(value)) => match value.parse::<u64>() {
                Ok(bytes) if setting.key.contains("bytes") => {
                    format!("{bytes} ({})", size(bytes).replace(".0 ", " "))
                }
                Ok(number) => number.to_string(),
                Err(_) => format!("`{}`", value.trim_matches('"')),
            },
        }
    };
    let flag = |setting: &Setting| {
        let flag = flags.get_arguments().find(|flag| flag.get_id() == setting.key)?;
        let more = if matches!(flag.get_action(), clap::ArgAction::Append) { ", repeatable" } else { "" };
        Some(format!("`--{}`{more}", flag.get_long()?))
    };
    let (mut text, mut group) = (String::new(), "");
    for setting in settings {
        if group != setting.group {
            group = setting.group;
            text += &format!("\n### {group}\n\n| setting | default | flag | meaning |\n|---|---|---|---|\n");
        }
        let (default, flag) = (default(setting), flag(setting).unwrap_or_default());
        text += &format!("| `{}` | {default} | {flag} | {} |\n", setting.key, setting.paragraphs().join(" "));
    }
    text
}

/// The table of the flags of `ursula dev`.
fn dev_flags() -> String {
    let command = DevFlags::augment_args(Command::new("dev"));
    let without_setting = ["config", "check", "print_config", "tls", "resume_writes"];
    let flags = command.get_arguments().filter(|flag| !without_setting.contains(&flag.get_id().as_str()));
    let keys = serde_json::to_string(&DevFlags::default()).expect("flags are plain values");
    let keys = keys.split('"').skip(1).step_by(2);
    let row = |(flag, key): (&clap::Arg, &str)| {
        (!flag.is_hide_set()).then(|| format!("| `--{}` | `{key}` |\n", flag.get_long().unwrap_or_default()))
    };
    let rows: String = flags.zip(keys).filter_map(row).collect();
    format!("\n| flag | setting |\n|---|---|\n{rows}")
}

#[test]
fn configuration_page_lists_all_settings() {
    let gateway = GatewayFlags::augment_args(Command::new("gateway"));
    let node = NodeFlags::augment_args(Command::new("node"));
    let parts = [
        ("gateway", tables::<GatewayConfig>(GatewayConfig::SETTINGS, &gateway)),
        ("node", tables::<NodeConfig>(NodeConfig::SETTINGS, &node)),
        ("dev", dev_flags()),
    ];
    let page = fs::read_to_string(PAGE).expect("the page");
    let mut expected = page.clone();
    for (name, tables) in parts {
        let begin = format!("<!-- {name}: generated -->\n");
        let (before, rest) = expected.split_once(&begin).expect("the mark before the tables");
        let (_, after) = rest.split_once("\n<!-- end -->").expect("the mark after the tables");
        expected = format!("{before}{begin}{tables}\n<!-- end -->{after}");
    }
    if std::env::var_os("URSULA_UPDATE_DOCS").is_some() {
        fs::write(PAGE, &expected).expect("the page can be written");
    } else {
        assert!(
            page == expected,
            "docs/reference/configuration.md is out of date: run this test with URSULA_UPDATE_DOCS=1"
        );
    }
}
