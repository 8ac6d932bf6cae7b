//! The index finds the same selections as a look at all of them.

use super::*;

fn selection(parts: &str) -> Selection {
    let part = |text: &str| match text.strip_suffix('*') {
        Some(prefix) => Part::prefix(prefix),
        None => Part::name(text),
    };
    Selection::new(BucketName::default_bucket(), parts.split(' ').map(part).collect())
}

#[test]
fn finds_every_selection_that_contains_a_name() {
    let all = ["*", "a/*", "a/1", "a/1*", "a/10 b*", "ab a", "b b/1*", "é* x", "è", "a/* c*"];
    let mut index = SelectionIndex::default();
    for (number, parts) in all.iter().enumerate() {
        index.insert(&selection(parts), &number);
    }
    let names =
        ["a", "a/", "a/1", "a/10", "a/100", "a/2", "ab", "abc", "b", "b/1", "b/2", "c", "é", "éa", "è", "x", "z"];
    let expected = |name: &str, from: usize| -> Vec<usize> {
        (from..all.len()).filter(|number| selection(all[*number]).contains(name)).collect()
    };
    let find = |index: &SelectionIndex<usize>, name| {
        let mut found = index.find("default", name);
        found.sort_unstable();
        found
    };
    for name in names {
        assert_eq!(find(&index, name), expected(name, 0), "{name}");
        assert_eq!(index.find("other", name), [0; 0]);
    }
    for (removed, parts) in all.iter().enumerate() {
        index.remove(&selection(parts));
        for name in names {
            assert_eq!(find(&index, name), expected(name, removed + 1), "{name} without {removed}");
        }
    }
    assert!(index.0.is_empty());
}
