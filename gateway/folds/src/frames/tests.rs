//! Tests of streams whose pages end within events.

use crate::tests::Random;
use crate::{Cause, Fold, Input, Instance, Limits};

fn start(spec: &str, input: Input) -> Instance {
    let limits = Limits { state_bytes: 100, ..Limits::default() };
    Fold::parse(spec).expect("a fold").start(input, &limits).expect("an instance")
}

#[test]
fn pages_and_saved_states_change_nothing() {
    let lines =
        "{\"t\":\"a}\\\"\"}\r\n\n  {\"t\":\"ä\"}\n{\"t\":\"cut\nno {\"t\":\"json\"}\n[1]\n12\n{\"t\":1}\n{\"t\":\"z\"}";
    let values = "{\n\"t\": \"a}\\\"\"\n}{\"t\":\"ä\"} nonsense[1]12\"\\\\\"{\"t\":1}}\n{\"t\":\"z\"}";
    for (input, stream) in [(Input::Lines, lines), (Input::Values, values)] {
        for seed in 0..300 {
            let mut random = Random(seed);
            let mut instance = start("text /t", input);
            instance.skip_refused();
            let (mut at, mut skipped) = (0, 0);
            while at < stream.len() {
                if random.below(4) == 0 {
                    (at, skipped) = (at - instance.pending() as usize, skipped + instance.skipped());
                    let state = instance.save().expect("a state");
                    instance.load(&state).expect("its own state");
                }
                let end = stream.len().min(at + random.below(12));
                instance.fold(&stream.as_bytes()[at..end]).expect("no error");
                at = end;
            }
            assert_eq!(instance.save().expect("a state"), "a}\"äz", "{input:?}, seed {seed}");
            assert_eq!((skipped + instance.skipped(), instance.pending()), (3, 0), "{input:?}, seed {seed}");
        }
    }
}

#[test]
fn the_state_ends_where_a_refused_event_begins() {
    let stream = b"1\n20\n\"three\"\n4\n";
    for size in 1..=stream.len() {
        let mut instance = start("sum", Input::Lines);
        let mut pages = stream.chunks(size).enumerate();
        let (page, error) =
            pages.find_map(|(index, page)| Some((index, instance.fold(page).err()?))).expect("a string");
        assert_eq!((page * size) as u64 + error.folded - instance.pending(), 5, "pages of {size}");
        assert_eq!(instance.save().expect("a state"), "21");
        let again = instance.fold(&stream[page * size + error.folded as usize..]).expect_err("the same event");
        assert_eq!((again.to_string(), again.folded), (error.to_string(), 0));
    }
}

#[test]
fn an_incomplete_event_has_a_limit() {
    let stream = [&b"1\n"[..], &[b'x'; 150], b"\n"].concat();
    for size in [1, 60, 152, 153] {
        let mut instance = start("count", Input::Lines);
        instance.skip_refused();
        let mut pages = stream.chunks(size).enumerate();
        let (page, error) =
            pages.find_map(|(index, page)| Some((index, instance.fold(page).err()?))).expect("too long");
        assert_eq!((error.cause, (page * size) as u64 + error.folded - instance.pending()), (Cause::StateSize, 2));
        assert!(instance.pending() <= 100);
    }
}
