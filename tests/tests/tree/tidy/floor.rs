//! No fallback outlives the release that it serves: see `proto/src/floor.rs`.

use std::path::{Path, PathBuf};

use super::{assert_none, files, lines_with, read};

/// Begins the comment of a fallback.
const MARK: &str = "Fallback for ";

/// The sources of the servers, without their tests.
fn sources() -> Vec<PathBuf> {
    let is_of_server = |file: &PathBuf| {
        let path = file.to_string_lossy();
        let is_test = path.contains("/tests/") || path.ends_with("tests.rs");
        !is_test && ["common/", "gateway/", "proto/", "storage-node/"].iter().any(|folder| path.starts_with(folder))
    };
    files(&[".rs", ".proto"]).into_iter().filter(is_of_server).collect()
}

/// The version with which a text begins.
fn version(text: &str) -> Option<[u64; 3]> {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit()).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

#[test]
fn fallbacks_name_a_release_that_is_not_below_the_floor() {
    let constants = read(Path::new("proto/src/floor.rs"));
    let (_, floor) = constants.split_once("OLDEST_PEER: &str = \"").expect("the constant");
    let floor = version(floor).expect("a version");

    let mut fallbacks = lines_with(&sources(), &[MARK]);
    fallbacks.retain(|line| line.split_once(MARK).and_then(|(_, rest)| version(rest)) < Some(floor));
    assert_none("fallbacks to delete, or without a release", &fallbacks);
}

#[test]
fn comments_name_the_release_of_an_earlier_server() {
    let mut vague = Vec::new();
    for server in ["node", "Node", "replica", "Replica", "gateway", "Gateway"] {
        vague.extend([
            format!("{server} of an earlier "),
            format!("{server}s of an earlier "),
            format!("{server}s of earlier "),
        ]);
    }
    let phrases: Vec<String> =
        vague.iter().flat_map(|begin| [format!("{begin}version"), format!("{begin}release")]).collect();

    assert_none("earlier servers without a release", &lines_with(&sources(), &phrases));
}
