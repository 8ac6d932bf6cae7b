//! Tests of the check.

use super::*;

const ADDER: &str = include_str!("../module/adder.wat");

/// Checks the module for tests with one part replaced by another, with numbers that are not random.
fn check_adder(part: &str, other: &str, events: &str) -> Result<Bytes, Flaw> {
    let module = wat::parse_str(ADDER.replacen(part, other, 1)).expect("a module");
    let fold = Fold::compile(&module, &Limits::default()).expect("a fold");
    let events: Vec<&RawValue> = serde_json::from_str(events).expect("events");
    let mut last = 7;
    check(&fold, &events, &Limits::default(), false, |below| {
        last = (last * 31 + 11) % 1009;
        last % below
    })
    .map(|checked| checked.state)
}

#[test]
fn accepts_a_fold_that_saves_everything() {
    assert_eq!(check_adder("", "", "[1, 2, 3, 4]"), Ok(Bytes::from_static(b"0010")));
    assert_eq!(check_adder("", "", "[]"), Ok(Bytes::from_static(b"0000")));
}

#[test]
fn reports_a_fold_that_forgets_something() {
    // It never saves the last digit.
    let flaw =
        check_adder("(call $put (i32.const 19) (i32.const 1))", "(i32.store8 (i32.const 19) (i32.const 48))", "[8,8]");
    let Err(Flaw::Parts { after, whole, parts }) = flaw else { panic!("{flaw:?}") };
    assert_eq!((&*whole, &*parts), ("0010", "0000"), "{after:?}");
}

#[test]
fn names_the_event_that_stops_a_fold() {
    let flaw = check_adder("(nop)", "(return (i32.const 1))", "[1, 20, 9]").expect_err("a nine");
    assert_eq!(flaw.to_string(), "event 3: the module refuses an event: no nines");
}

#[test]
fn returns_the_log_of_a_module_that_fails() {
    let events: Vec<&RawValue> = serde_json::from_str("[1, 9]").expect("events");
    for (export, expected) in [("(export \"error\") (export \"log\")", Some("no nines")), ("", None)] {
        let module = ADDER.replace("(export \"error\")", export).replace("(nop)", "unreachable");
        let fold = Fold::compile(&wat::parse_str(module).expect("a module"), &Limits::default()).expect("a fold");
        assert_eq!(log(&fold, &events, &Limits::default()).as_deref(), expected);
    }
}

#[test]
fn reports_a_state_that_cannot_be_loaded() {
    let flaw = check_adder("(i32.const 4)))", "(i32.const 5)))", "[1]").expect_err("another length");
    assert_eq!(flaw.to_string(), "the state after 0 events: the module refuses the saved state: no nines");
}
