//! Merging start numbers, and detecting outdated copies of directories.

use super::*;

fn start(number: u64, random: u64) -> Start {
    Start { number, random }
}

fn run(first: u64, last: u64, random: u64) -> ProcessRun {
    ProcessRun { first, last, random }
}

fn numbers(own: &[ProcessRun], seen: &[(u64, Start)]) -> StartNumbers {
    let starts = Starts { own: own.to_vec(), seen: seen.iter().copied().collect() };
    StartNumbers { starts, doubted: BTreeMap::new() }
}

#[test]
fn remembers_the_newest_start_of_each_directory() {
    let mut one = numbers(&[run(2, 3, 30)], &[(20, start(5, 50))]);
    let reported =
        numbers(&[run(6, 6, 60), run(5, 5, 50)], &[(10, start(3, 30)), (40, start(8, 80)), (50, start(1, 1))]);
    assert_eq!(one.compare(10, 20, &reported.starts, 1, 0), StartComparison::default());
    let older = numbers(&[run(9, 9, 90)], &[(40, start(7, 70))]);
    assert_eq!(one.compare(10, 30, &older.starts, 1, 0), StartComparison::default());
    let seen = [(20, start(6, 60)), (30, start(9, 90)), (40, start(8, 80)), (50, start(1, 1))];
    assert_eq!(one, numbers(&[run(2, 3, 30)], &seen), "others tell of others");
    // A version without start numbers.
    assert_eq!(one.compare(10, 20, &Starts::default(), 1, 0), StartComparison::default());
    assert_eq!(one.starts.seen[&20], start(6, 60));
}

#[test]
fn detects_outdated_copies_on_both_ends() {
    let mut one = numbers(&[run(3, 3, 31), run(1, 2, 20)], &[(20, start(5, 50))]);
    let reported = numbers(&[run(4, 4, 40)], &[(10, start(3, 30))]);
    let comparison = one.compare(10, 20, &reported.starts, 2, 99);
    assert_eq!(comparison, StartComparison { forgotten: Some(start(3, 30)), forgotten_there: Some(start(5, 50)) });
    assert_eq!(one.starts.own, [run(4, 4, 99), run(3, 3, 30)], "it goes on from there");
    assert_eq!(one.doubted.len(), 3, "the meta group, too");
    assert_eq!(one.starts.seen[&20], start(5, 50));
}

#[test]
fn starts_survive_a_round_trip() {
    let mut one = numbers(&[run(3, 4, 31)], &[(20, start(5, 50))]);
    one.doubted.insert(GroupId(4), "a reason with \"quotes\"".to_owned());
    let text = toml::to_string(&Stored::from(&one)).expect("TOML");
    let stored: Stored = toml::from_str(&text).expect("the same");
    assert_eq!(stored.into_numbers(), Some(one));
}
