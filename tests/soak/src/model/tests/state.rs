//! Planted errors in states.

use super::*;

const FOLD: Fold = Fold::ALL[2];

fn state(body: &str, start: usize, next: usize) -> State {
    let error = (start > 0).then(|| "incomplete: it was trimmed".to_owned());
    State {
        body: body.to_owned(),
        next: at(next),
        start: (start > 0).then(|| at(start)),
        version: Some(FOLD.text.to_owned()),
        error,
    }
}

fn check(history: &mut History, name: &str, wanted: Wanted, state: &State) -> Option<ViolationKind> {
    let since = history.tick();
    kind(state.check(history, &[FOLD], (name, wanted), since))
}

/// The stream `a` with three messages.
fn history(retention: Retention) -> History {
    let mut history = History::default();
    history.create(NewStream { retention, ..named("a") }, 3);
    history.read(0);
    history
}

#[test]
fn folds_show_every_message() {
    let states = Fold::ALL.map(|fold| fold.of(&[1, 2, 5]));
    assert_eq!(
        states,
        [
            r#"{"k1":"a00001;a00005;","k2":"a00002;"}"#,
            r#"{"k1":"b00001;b00005;","k2":"b00002;"}"#,
            "a00001;a00002;a00005;"
        ]
    );
}

#[test]
fn reports_lost_repeated_and_reordered_messages() {
    let mut history = history(Retention::Snapshot);
    assert_eq!(check(&mut history, "a", Wanted::Tail, &state("a00000;a00001;a00002;", 0, 3)), None);
    for body in ["a00002;", "a00000;a00001;a00001;a00002;", "a00000;a00002;a00001;"] {
        assert_eq!(check(&mut history, "a", Wanted::Tail, &state(body, 0, 3)), Some(Damaged), "{body}");
    }
}

#[test]
fn reports_a_state_at_another_position() {
    let (mut history, two) = (history(Retention::None), state("a00000;a00001;", 0, 2));
    let wanted = [
        Wanted::At(at(2)),
        Wanted::Time(10),
        Wanted::Time(19),
        Wanted::Tail,
        Wanted::Time(20),
        Wanted::Time(9),
        Wanted::At(at(1)),
    ];
    let found = wanted.map(|wanted| check(&mut history, "a", wanted, &two));
    assert_eq!(found, [None, None, None, Some(Stale), Some(Stale), Some(Invented), Some(Invented)]);
}

#[test]
fn requires_a_complete_state_where_it_is_promised() {
    let partial = state("a00002;", 2, 3);
    let found = [Retention::None, Retention::Snapshot, Retention::Messages(1)];
    let found = found.map(|retention| check(&mut history(retention), "a", Wanted::Tail, &partial));
    assert_eq!(found, [Some(Lost), Some(Lost), None]);
    for is_promised in [false, true] {
        let mut trimmed = history(Retention::None);
        trimmed.trim(0, 2, is_promised);
        assert_eq!(check(&mut trimmed, "a", Wanted::Tail, &partial), is_promised.then_some(Lost));
        let mut forked = history(Retention::Snapshot);
        let fork = forked.create(NewStream { fork: Some((0, 3)), ..named("b") }, 0);
        forked.forked(fork, 2, is_promised);
        assert_eq!(check(&mut forked, "b", Wanted::Tail, &partial), is_promised.then_some(Lost));
    }
}

#[test]
fn requires_every_earlier_state_where_only_snapshots_trim() {
    let (partial, wanted) = (state("a00001;", 1, 2), Wanted::At(at(2)));
    let mut history = History::default();
    history.create(NewStream { retention: Retention::Snapshot, has_versions: true, ..named("a") }, 3);
    assert_eq!(check(&mut history, "a", wanted, &partial), Some(Lost));

    for (name, is_copied) in [("b", true), ("c", false)] {
        let fork = history.create(NewStream { fork: Some((0, 3)), ..named(name) }, 0);
        history.forked(fork, 1, is_copied);
        assert_eq!(check(&mut history, name, wanted, &partial), is_copied.then_some(Lost));
    }

    history.trim(0, 1, true);
    assert_eq!(check(&mut history, "a", wanted, &partial), None);
}

#[test]
fn an_error_excuses_nothing_without_a_new_version() {
    let stopped = State { error: Some("invalid_state: no".to_owned()), ..state("a00000;", 0, 1) };
    assert_eq!(check(&mut history(Retention::Snapshot), "a", Wanted::Tail, &stopped), Some(Unexpected));
}

#[test]
fn reports_the_state_of_a_deleted_incarnation() {
    let mut history = history(Retention::None);
    history.delete(0);
    history.create(named("a"), 1);
    assert_eq!(check(&mut history, "a", Wanted::Tail, &state("a00000;", 0, 1)), Some(Damaged));
}

#[test]
fn accepts_gone_only_for_trimmed_positions() {
    let mut history = history(Retention::None);
    history.trim(0, 1, true);
    let since = history.tick();
    let wanted = [Wanted::At(at(0)), Wanted::Time(5), Wanted::At(at(1)), Wanted::Time(10), Wanted::Tail];
    let found = wanted.map(|wanted| kind(wanted.check_refusal(&mut history, "a", since, 410)));
    assert_eq!(found, [None, None, Some(Vanished), Some(Vanished), Some(Vanished)]);
}

#[test]
fn applies_patches_that_fit() {
    let patch = r#"[{"op":"replace","path":"/k0","value":"x"},{"op":"add","path":"/k1","value":"y"},{"op":"remove","path":"/k2"}]"#;
    assert_eq!(apply_patch(r#"{"k0":"a","k2":"b"}"#, patch).as_deref(), Ok(r#"{"k0":"x","k1":"y"}"#));
    assert_eq!(kind(apply_patch(r#"{"k2":"b"}"#, patch)), Some(Damaged));
}
