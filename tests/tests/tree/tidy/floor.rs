//! The past stays in its place, and no fallback outlives the release that it serves: see `proto/src/floor.rs`.

use std::path::{Path, PathBuf};

use super::{assert_none, files, lines_with, read};

/// Begins the comment of a fallback.
const MARK: &str = "Fallback for ";

/// What mentions an earlier release, apart from its number.
const MENTIONS: [&str; 11] = [
    "earlier release",
    "earlier version",
    "older release",
    "older version",
    "old release",
    "previous release",
    "feature level 0",
    "feature level 1",
    "feature level 2",
    "feature level 3",
    "feature level 4",
];

/// The files in which servers find out which release their peers run.
const HANDSHAKE: [&str; 2] = ["proto/src/floor.rs", "storage-node/src/cluster/feature_level.rs"];

/// The sources of the programs and the libraries, without their tests.
fn sources() -> Vec<PathBuf> {
    let products = ["clients/", "common/", "gateway/", "proto/", "storage-node/", "ursula/"];
    let others = ["/tests/", "/tests.rs", "/testing/", "/frameworks/", "/guides/", "/runtimes/", "/dist/"];
    let is_source = |file: &PathBuf| {
        let path = file.to_string_lossy();
        products.iter().any(|folder| path.starts_with(folder)) && !others.iter().any(|part| path.contains(part))
    };

    files(&[".rs", ".proto", ".py", ".ts", ".js"]).into_iter().filter(is_source).collect()
}

fn floor() -> [u64; 3] {
    let constants = read(Path::new("proto/src/floor.rs"));
    let (_, floor) = constants.split_once("OLDEST_PEER: &str = \"").expect("the constant");

    version(floor).expect("a version")
}

/// The version with which a text begins.
fn version(text: &str) -> Option<[u64; 3]> {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit() && c != '_').map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

#[test]
fn fallbacks_name_a_release_that_is_not_below_the_floor() {
    let mut fallbacks = lines_with(&sources(), &[MARK]);
    fallbacks.retain(|line| line.split_once(MARK).and_then(|(_, rest)| version(rest)) < Some(floor()));
    assert_none("fallbacks to delete, or without a release", &fallbacks);
}

#[test]
fn only_migrations_and_the_handshake_mention_earlier_releases() {
    let is_exempt = |file: &PathBuf| {
        let is_migration =
            file.iter().any(|part| ["migrate", "migrate.rs", "migrate.ts"].iter().any(|name| part == *name));
        is_migration || HANDSHAKE.iter().any(|exempt| file == Path::new(exempt))
    };

    let mut found = Vec::new();
    for file in sources().into_iter().filter(|file| !is_exempt(file)) {
        for (number, line) in read(&file).lines().enumerate().filter(|(_, line)| mentions_earlier_release(line)) {
            found.push(format!("{}:{}: {}", file.display(), number + 1, line.trim()));
        }
    }
    assert_none("mentions of earlier releases outside of `migrate`", &found);
}

#[test]
fn finds_mentions_of_earlier_releases() {
    for line in
        ["// Earlier versions wrote none.", "/// 0.4.0 drops this.", "# Up to 0.5.0.", "// Needs feature level 3."]
    {
        assert!(mentions_earlier_release(line), "{line}");
    }

    for line in [
        "// Needs feature level 5.",
        "/// Such as 10.0.4.0/24.",
        "[0.001, 0.002_5]",
        "// Fallback for 0.5.0: it sends no time.",
    ] {
        assert!(!mentions_earlier_release(line), "{line}");
    }
}

/// A number in quotes is that of this release, or of another program.
fn mentions_earlier_release(line: &str) -> bool {
    let is_release = |word: &str| word.starts_with("0.") && version(word).is_some_and(|it| it[1] > 0 && it <= floor());
    let text = line.to_lowercase();

    !line.contains(MARK) && (MENTIONS.iter().any(|words| text.contains(words)) || line.split(' ').any(is_release))
}
