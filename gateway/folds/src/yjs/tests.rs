//! Tests of the fold of Yjs documents. `tests/folds/yjs.js` compares it with Yjs itself.

use super::*;
use crate::tests::Random;
use crate::{Fold, Input, Limits};

fn document() -> Document {
    Document::new(Pointer::parse("/update").expect("a pointer"))
}

/// An update with one item for each text, as a client sends it that types at the end of `text`.
fn typed(client: u64, clock: u64, texts: &[&str]) -> Vec<u8> {
    let mut out = vec![1];
    put_number(texts.len() as u64, &mut out);
    put_number(client, &mut out);
    put_number(clock, &mut out);
    let mut clock = clock;
    for text in texts {
        if clock == 0 {
            out.extend_from_slice(&[4, 1, 4]);
            out.extend_from_slice(b"text");
        } else {
            out.push(4 | 0x80);
            put_number(client, &mut out);
            put_number(clock - 1, &mut out);
        }
        wire::put_text(text, &mut out);
        clock += text.encode_utf16().count() as u64;
    }
    out.push(0);
    out
}

/// An update that deletes a range.
fn deleted(client: u64, clock: u64, len: u64) -> Vec<u8> {
    let mut out = vec![0, 1];
    for number in [client, 1, clock, len] {
        put_number(number, &mut out);
    }
    out
}

fn after(updates: &[Vec<u8>]) -> Vec<u8> {
    let mut document = document();
    for update in updates {
        document.apply(update).expect("a valid update");
    }
    document.save()
}

#[test]
fn joins_what_a_client_types() {
    let whole = typed(300, 0, &["Hello, wörld 👋"]);
    assert_eq!(after(std::slice::from_ref(&whole)), whole);
    assert_eq!(after(&[typed(300, 0, &["Hel"]), typed(300, 3, &["lo, ", "wörld 👋"])]), whole);
    // Twice, with overlaps, and in another order.
    let [start, middle, end] = [typed(300, 0, &["Hello"]), typed(300, 3, &["lo, wör"]), typed(300, 10, &["ld 👋"])];
    assert_eq!(after(&[end.clone(), start.clone(), start.clone(), middle.clone()]), whole);
    assert_eq!(after(&[middle, end, start]), whole);
}

#[test]
fn keeps_what_follows_a_gap() {
    let mut document = document();
    document.apply(&typed(1, 5, &["cd"])).expect("an update");
    document.apply(&typed(1, 0, &["a"])).expect("an update");
    let state = document.save();
    let mut loaded = self::document();
    loaded.load(&state).expect("its own state");
    for document in [&mut document, &mut loaded] {
        assert_eq!(document.save(), state);
        document.apply(&typed(1, 1, &["b123"])).expect("an update");
        assert_eq!(document.save(), typed(1, 0, &["ab123cd"]));
    }
}

#[test]
fn drops_deleted_text() {
    let text = "secret ".repeat(1000);
    let typed = typed(7, 0, &[&format!("ab{text}cd")]);
    let state = after(&[typed.clone(), deleted(7, 2, text.len() as u64)]);
    assert!(state.len() < 60, "{} bytes", state.len());
    assert!(!state.windows(6).any(|bytes| bytes == b"secret"));
    // The deletion can arrive before the text, and in parts.
    assert_eq!(after(&[deleted(7, 3, text.len() as u64 - 1), typed.clone(), deleted(7, 2, 2)]), state);
    assert_eq!(after(&[typed, state.clone()]), state);
}

#[test]
fn saving_in_between_changes_nothing() {
    for seed in 0..30 {
        let mut random = Random(seed);
        let (mut kept, mut updates) = (document(), Vec::new());
        for _ in 0..100 {
            let [client, clock, len] = [3, 200, 6].map(|limit| random.below(limit) as u64);
            let update = match random.below(3) {
                0 => deleted(client, clock, len),
                _ => typed(client, clock, &[&"x".repeat(1 + len as usize)]),
            };
            kept.apply(&update).expect("an update");
            updates.push(update);
            if random.below(3) == 0 {
                assert_eq!(kept.save(), after(&updates), "seed {seed}");
            }
        }
    }
}

#[test]
fn folds_binary_streams_in_pages_of_any_size() {
    let long = "long ".repeat(40);
    let mut stream = Vec::new();
    for update in [typed(1, 0, &["ab"]), vec![1, 2, 3], typed(1, 2, &[&long])] {
        put_number(update.len() as u64, &mut stream);
        stream.extend(update);
    }
    for size in 1..=stream.len() {
        let mut instance = Fold::parse("yjs").expect("a fold").start(Input::Binary, &Limits::default()).expect("bytes");
        instance.skip_refused();
        stream.chunks(size).for_each(|page| instance.fold(page).expect("a page"));
        assert_eq!(instance.save().expect("a state"), typed(1, 0, &[&format!("ab{long}")]));
        assert_eq!((instance.skipped(), instance.pending()), (1, 0));
    }
}

#[test]
fn cuts_between_the_halves_of_a_character() {
    let state = after(&[typed(1, 0, &["a👋b"]), deleted(1, 2, 1)]);
    let text = String::from_utf8_lossy(&state);
    assert!(text.contains("a\u{fffd}") && text.ends_with("b\u{1}\u{1}\u{1}\u{2}\u{1}"), "{state:?}");
}

#[test]
#[ignore = "slow"]
fn refuses_invalid_updates() {
    let valid = typed(300, 0, &["Hello"]);
    for len in 0..valid.len() {
        assert_eq!(document().apply(&valid[..len]), Err(Invalid), "{len} bytes");
    }
    let mut document = document();
    document.apply(&valid).expect("an update");
    // Any byte can have any value. Some of these are other updates.
    for at in 0..valid.len() {
        for value in 0..=255 {
            let mut changed = valid.clone();
            changed[at] = value;
            let before = document.save();
            if document.apply(&changed).is_err() {
                assert_eq!(document.save(), before);
            }
            let state = document.save();
            let mut loaded = self::document();
            loaded.load(&state).expect("its own state");
            assert_eq!(loaded.save(), state);
        }
    }
    // Arrays in arrays.
    for (depth, is_valid) in [(500, true), (1_000_000, false)] {
        let mut nested = vec![1, 1, 1, 0, 8, 1, 1, b'a', 1];
        nested.extend([117, 1].repeat(depth));
        nested.extend([126, 0]);
        assert_eq!(document.apply(&nested).is_ok(), is_valid, "{depth}");
    }
}

#[test]
fn folds_events_with_updates() {
    let mut document = document();
    let update = STANDARD.encode(typed(1, 0, &["a"]));
    document.add(&format!(r#"{{"update":"{update}"}}"#)).expect("an update");
    document.add(r#"{"presence":"AA=="}"#).expect("no update");
    assert_eq!(document.save(), typed(1, 0, &["a"]));
    for event in [r#"{"update":1}"#, r#"{"update":"a b"}"#, r#"{"update":"AQID"}"#] {
        document.add(event).expect_err(event);
    }
    assert_eq!(document.save(), typed(1, 0, &["a"]));
}
