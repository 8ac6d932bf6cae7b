//! Tests of modules: what works, and more than forty modules that do harm. The state stays at its last valid position, and the
//! error names the cause.

use std::time::Duration;

use ursula_common::work;

use super::*;
use crate::{Fold, Input, Instance};

const ADDER: &str = include_str!("adder.wat");

/// Small limits, so that tests are quick. Only tests of the time reach it.
const LIMITS: Limits = Limits {
    module_bytes: 10_000,
    memory_bytes: 4 << 20,
    state_bytes: 100_000,
    fuel: 1_000_000,
    time: Duration::from_secs(3600),
};

/// The module for tests, with one part replaced by another.
#[track_caller]
fn module(part: &str, other: &str) -> Vec<u8> {
    assert!(ADDER.contains(part), "the module has no {part}");
    wat::parse_str(ADDER.replacen(part, other, 1)).unwrap_or_else(|error| panic!("{other}: {error}"))
}

fn compile(module: &[u8]) -> Result<Fold, FoldError> {
    Fold::compile(module, &LIMITS)
}

fn start(module: &[u8], limits: &Limits) -> Instance {
    Fold::compile(module, &LIMITS).expect("a module").start(Input::Json, limits).expect("an instance")
}

#[track_caller]
fn assert_state(instance: &mut Instance, expected: &str) {
    assert_eq!(str::from_utf8(&instance.save().expect("a state")), Ok(expected));
}

#[test]
fn folds_saves_and_loads() {
    let fold = compile(&module("", "")).expect("a module");
    assert_eq!(fold.content_type(), "text/plain");
    assert!(fold.id().starts_with("sha256:") && fold.id().len() == 71, "{}", fold.id());
    let mut instance = fold.start(Input::Json, &LIMITS).expect("an instance");
    assert_state(&mut instance, "0000");
    instance.fold(b"[1, 2,30]").expect("a page");
    instance.fold(b"[]").expect("an empty page");
    assert_state(&mut instance, "0006");
    let mut later = fold.start(Input::Bytes, &LIMITS).expect("an instance");
    later.load(b"1234").expect("a state");
    later.fold(b"0 5").expect("bytes");
    assert_state(&mut later, "1239");
    assert_state(&mut instance, "0006");
}

#[test]
fn a_module_that_fails_keeps_its_last_valid_state() {
    let endless = "(loop $forever (br $forever))";
    let cases = [
        ("loops", endless, Cause::Fuel, "the function fold of the module uses more fuel than 1000000"),
        ("recurses", "(call $again)", Cause::Trap, "calls itself too often"),
        ("stops", "unreachable", Cause::Trap, "the function fold of the module failed"),
        ("reads beyond its memory", "(drop (i32.load (i32.const -4)))", Cause::Trap, "out of bounds"),
        ("writes beyond its memory", "(i64.store (i32.const 131069) (i64.const 1))", Cause::Trap, "out of bounds"),
        ("divides by zero", "(drop (i32.div_u (i32.const 1) (i32.const 0)))", Cause::Trap, "zero"),
        ("calls nothing", "(call_indirect (type $callback) (i32.const 0))", Cause::Trap, "failed"),
        ("calls beyond its table", "(call_indirect (type $callback) (i32.const 9))", Cause::Trap, "failed"),
        (
            "takes all memory",
            "(loop $more (br_if $more (i32.ne (memory.grow (i32.const 1)) (i32.const -1)))) unreachable",
            Cause::Memory,
            "needs more memory than 4194304 bytes",
        ),
        (
            "fills its memory again and again",
            "(loop $fill (memory.fill (i32.const 0) (i32.const 1) (i32.const 131072)) (br $fill))",
            Cause::Fuel,
            "more fuel",
        ),
        (
            "destroys its state",
            "(memory.fill (i32.const 0) (i32.const 1) (i32.const 131072)) (global.set $sum (i32.const 7)) unreachable",
            Cause::Trap,
            "failed",
        ),
        ("refuses an event", "(return (i32.const 1))", Cause::Event, "the module refuses an event: no nines"),
    ];
    for (name, harm, cause, message) in cases {
        let mut instance = start(&module("(nop)", harm), &LIMITS);
        instance.fold(b"[5]").expect(name);
        for expected in ["0008", "0011"] {
            let error = instance.fold(b"[1,  2,9,4]").expect_err(name);
            assert_eq!((error.cause, error.folded), (cause, 4), "{name}: {error}");
            assert!(error.to_string().contains(message), "{name}: {error}");
            assert_state(&mut instance, expected);
        }
        instance.fold(b"[1]").expect(name);
        assert_state(&mut instance, "0012");
    }
}

#[test]
fn skips_the_events_at_which_a_module_fails() {
    for harm in ["(return (i32.const 1))", "unreachable", "(loop $forever (br $forever))"] {
        let mut instance = start(&module("(nop)", harm), &LIMITS);
        instance.skip_refused();
        instance.fold(b"[9,1,29,2,9]").expect(harm);
        instance.fold(b"[9]").expect(harm);
        assert_state(&mut instance, "0003");
        assert_eq!(instance.skipped(), 4);
    }
}

#[test]
fn never_skips_for_a_lack_of_time_or_memory_or_a_page_of_bytes() {
    let hurried = Limits { fuel: u64::MAX, time: Duration::from_millis(20), ..LIMITS };
    let cases = [
        ("(loop $forever (br $forever))", hurried, Input::Json, Cause::Time),
        ("(drop (memory.grow (i32.const 1000))) unreachable", LIMITS, Input::Json, Cause::Memory),
        ("(drop (memory.grow (i32.const 1000))) (return (i32.const 1))", LIMITS, Input::Json, Cause::Memory),
        ("(return (i32.const 1))", LIMITS, Input::Bytes, Cause::Event),
    ];
    for (harm, limits, input, cause) in cases {
        let mut instance = compile(&module("(nop)", harm)).expect(harm).start(input, &limits).expect(harm);
        instance.skip_refused();
        assert_eq!(instance.fold(b"[9]").expect_err(harm).cause, cause);
        assert_eq!(instance.skipped(), 0);
    }
}

#[test]
fn a_module_gets_lines_as_events_only_if_it_asks() {
    for (export, pending, state) in [("", 0, "0006"), ("(export \"reads_json\")", 1, "0003")] {
        let fold = compile(&module("(func $again", &format!("(func $again {export}"))).expect("a module");
        let mut instance = fold.start(Input::Lines, &LIMITS).expect("an instance");
        instance.fold(b"1\n2\n3").expect("lines");
        assert_eq!(instance.pending(), pending);
        assert_state(&mut instance, state);
    }
}

#[test]
fn the_fuel_of_save_and_load_grows_with_the_state() {
    let limits = Limits { memory_bytes: 16 << 20, state_bytes: 2 << 20, ..LIMITS };
    let place = "(i64.const 0x10_0000_0004)";
    for (pages, fuel) in [(0, 1_000_000), (16, 2_000_000), (250, 3_000_000)] {
        let module = ADDER.replace("(nop)", &format!("(drop (memory.grow (i32.const {pages})))"));
        let module = module.replace(place, &format!("(loop $forever (br $forever)) {place}"));
        let mut instance = start(&wat::parse_str(module).expect("a module"), &limits);
        instance.fold(b"[9]").expect("an event");
        assert!(instance.save().expect_err("a loop").to_string().ends_with(&format!("fuel than {fuel}")), "{pages}");
    }
    let module = ADDER.replace("\"memory\") 2", "\"memory\") 40");
    let module = module.replace("(i32.ne (local.get $length)", "(loop $again (br $again)) (i32.ne (local.get $length)");
    let mut instance = start(&wat::parse_str(module).expect("a module"), &limits);
    for (bytes, fuel) in [(4, 1_000_000), (256 << 10, 2_000_000), (2 << 20, 3_000_000)] {
        assert!(
            instance.load(&vec![0; bytes]).expect_err("a loop").to_string().ends_with(&format!("fuel than {fuel}"))
        );
    }
}

#[test]
fn a_module_has_limited_time() {
    let limits = Limits { fuel: u64::MAX, time: Duration::from_millis(20), ..LIMITS };
    let mut instance = start(&module("(nop)", "(loop $forever (br $forever))"), &limits);
    let error = instance.fold(b"[9]").expect_err("an endless loop");
    assert_eq!((error.cause, error.folded), (Cause::Time, 0), "{error}");
    assert_state(&mut instance, "0000");
}

#[test]
fn a_failure_after_many_events_keeps_them() {
    let mut instance = start(&module("(nop)", "unreachable"), &Limits { fuel: u64::MAX, ..LIMITS });
    let events = vec!["1"; 100_001].join(",");
    for _ in 0..20 {
        instance.fold(format!("[{events}]").as_bytes()).expect("valid events");
    }
    let error = instance.fold(format!("[{events},9,1]").as_bytes()).expect_err("a nine");
    assert_eq!((error.cause, error.folded), (Cause::Trap, events.len() as u64 + 1));
    assert_state(&mut instance, "0021");
    assert!(instance.memory() < 5 << 20, "{}", instance.memory());
}

#[test]
fn a_state_that_cannot_be_saved_or_loaded_is_reported() {
    let place = "(i64.const 0x10_0000_0004)";
    let cases = [
        (place, "(i64.const 0x10_ffff_ffff)", Cause::Trap, "save of the module returns a place outside of its memory"),
        (place, "(i64.const -2)", Cause::Trap, "the module cannot save its state: no nines"),
        (place, "(i64.const -1)", Cause::Trap, "outside of its memory"),
        (place, "(i64.const 0x10_0001_d000)", Cause::StateSize, "the state has 118784 bytes, more than 100000"),
        (
            place,
            "(loop $forever (br $forever)) (i64.const 0)",
            Cause::Fuel,
            "the function save of the module uses more fuel",
        ),
        (place, "unreachable", Cause::Trap, "the function save of the module failed"),
    ];
    for (part, other, cause, message) in cases {
        let mut instance = start(&module(part, other), &LIMITS);
        instance.fold(b"[1]").expect(other);
        for _ in 0..2 {
            let error = instance.save().expect_err(other);
            assert_eq!(error.cause, cause, "{other}: {error}");
            assert!(error.to_string().contains(message), "{other}: {error}");
        }
        instance.fold(b"[1]").expect(other);
    }
    let mut instance = start(&module("", ""), &LIMITS);
    instance.fold(b"[3]").expect("an event");
    for (state, cause) in [(&b"12345"[..], Cause::State), (&[b'0'; 100_001][..], Cause::StateSize)] {
        assert_eq!(instance.load(state).expect_err("no state of this module").cause, cause);
        assert_state(&mut instance, "0003");
    }
}

#[test]
fn a_module_must_have_room_for_events() {
    for place in ["(i32.const -1)", "(i32.const 131071)", "(i32.const 0x7fffffff)"] {
        let mut instance = start(&module("(i32.const 1024)", place), &LIMITS);
        let error = instance.fold(b"[1]").expect_err(place);
        assert_eq!(error.cause, Cause::Trap);
        assert!(error.to_string().contains("alloc of the module returns a place outside"), "{error}");
    }
    let error = start(&module("(i32.const 1024)", "(i32.const 0)"), &LIMITS).fold(b"[1]").expect_err("no room");
    assert_eq!((error.cause, &*error.to_string()), (Cause::Memory, "the module has no room for 3 bytes"));
}

#[test]
fn a_module_may_do_without_more_memory() {
    let mut instance = start(&module("(nop)", "(drop (memory.grow (i32.const 1000)))"), &LIMITS);
    instance.fold(b"[9]").expect("an event");
    assert_state(&mut instance, "0009");
}

#[test]
fn refuses_what_is_no_module_of_this_interface() {
    let valid = module("", "");
    let start = |body: &str| module("(func $again", &format!("(start $start) (func $start {body}) (func $again"));
    let cases = [
        (Vec::new(), Cause::Module, "not a WASM module in binary form"),
        (b"function reduce() {}".to_vec(), Cause::Module, "not a WASM module in binary form"),
        (valid[..valid.len() / 2].to_vec(), Cause::Module, "the module is not valid"),
        ([&valid[..], b"x"].concat(), Cause::Module, "the module is not valid"),
        (vec![0; 10_001], Cause::ModuleSize, "the module has 10001 bytes, more than 10000"),
        (module("(export \"memory\")", ""), Cause::Module, "does not export its memory"),
        (module("(export \"alloc\")", ""), Cause::Module, "does not export the function alloc"),
        (module("(export \"fold\")", ""), Cause::Module, "does not export the function fold"),
        (module("(export \"save\")", ""), Cause::Module, "does not export the function save"),
        (module("(export \"load\")", ""), Cause::Module, "does not export the function load"),
        (module("\"error\")", "\"error\") (param i32)"), Cause::Module, "error: [] -> [I64]"),
        (
            module("(memory (export", "(import \"env\" \"abort\" (func)) (memory (export"),
            Cause::Module,
            "imports env.abort",
        ),
        (
            module("\"content_type\")", "\"abi\") (result i32) (i32.const 2)) (func"),
            Cause::Abi,
            "version 2 of the interface, and this server version 1",
        ),
        (module("(i64.const 0x0a)", "(i64.const 0x03)"), Cause::Module, "returns no content type"),
        (module("\"memory\") 2", "\"memory\") 65"), Cause::Memory, "more memory than 4194304 bytes"),
        (module("(table $table 1", "(table $table 100001"), Cause::Trap, "start of the module failed"),
        (start("(loop $forever (br $forever))"), Cause::Fuel, "the function start of the module uses too much fuel"),
        (start("unreachable"), Cause::Trap, "the function start of the module failed"),
    ];
    for (module, cause, message) in cases {
        let error = compile(&module).expect_err(message);
        assert_eq!(error.cause, cause, "{message}: {error}");
        assert!(error.to_string().contains(message), "{message}: {error}");
    }
}

/// The result of some work, and how often it paused.
fn count_pauses<T>(work: impl Future<Output = T>) -> (T, usize) {
    let (mut work, mut pauses) = (std::pin::pin!(work), 0);
    let counting = std::future::poll_fn(|context| {
        let result = work.as_mut().poll(context);
        pauses += usize::from(result.is_pending());
        result
    });
    (work::finish(counting), pauses)
}

#[test]
fn pauses_before_each_call_and_within_a_long_one() {
    let mut instance = start(&module("(nop)", "(loop $forever (br $forever))"), &Limits { fuel: 4_000_000, ..LIMITS });
    let page = format!("[{}]", [format!("\"{}1\"", "x".repeat(40_000)).as_str(); 8].join(","));
    assert_eq!(count_pauses(instance.fold_with_pauses(page.as_bytes(), &|| false)), (Ok(()), 2 * 8));
    let (folded, pauses) = count_pauses(instance.fold_with_pauses(b"[9]", &|| false));
    assert!(folded.is_err_and(|error| error.cause == Cause::Fuel) && pauses > 5, "{pauses}");
    // The restart folds the eight events again.
    let (saved, pauses) = count_pauses(instance.save_with_pauses());
    assert!(saved == Ok("0008".into()) && pauses > 2 * 8, "{saved:?}, {pauses}");
}

#[test]
fn an_interrupted_page_continues_where_it_ended() {
    let fold = compile(&module("(func $again", "(func $again (export \"reads_json\")")).expect("a module");
    for seed in 0..20 {
        let mut random = crate::tests::Random(seed);
        let digits: Vec<usize> = (0..12).map(|_| random.below(9)).collect();
        let events: Vec<String> =
            digits.iter().map(|digit| format!("\"{}{digit}\"", "x".repeat(random.below(40_000)))).collect();
        let (input, end) = random.pick(&[(Input::Json, ","), (Input::Lines, "\n")]);
        let stored = events.join(end) + end;
        let mut instance = fold.start(input, &Limits { fuel: u64::MAX, ..LIMITS }).expect("an instance");
        let (mut at, mut interruptions) = (0, 0);
        loop {
            let page = if input == Input::Json {
                format!("[{}]", &stored[at..stored.len() - 1])
            } else {
                stored[at..].to_owned()
            };
            let Err(error) = count_pauses(instance.fold_with_pauses(page.as_bytes(), &|| true)).0 else { break };
            assert!(error.is_interruption() && error.folded > 0, "seed {seed}: {error}");
            (at, interruptions) = (at + error.folded as usize, interruptions + 1);
        }
        assert!(interruptions > 0, "seed {seed}");
        assert_state(&mut instance, &format!("{:04}", digits.iter().sum::<usize>()));
    }
}
