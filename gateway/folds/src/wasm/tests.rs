//! Prepared modules compute the same as their originals, pay for what they execute, and count their memory.

use ursula_common::work;

use super::prepare::PROGRAM_BYTES_MAX;
use super::*;
use crate::tests::Random;
use crate::{Fold, Input};

const LIMITS: Limits = Limits {
    module_bytes: 4 << 20,
    memory_bytes: 64 << 20,
    state_bytes: 100_000,
    fuel: 1_000_000 / INSTRUCTIONS_PER_FUEL,
    time: Duration::from_secs(3600),
};
/// Instructions of [`step`].
const STEP_INSTRUCTIONS: u64 = 10;

/// Changes the hash, and counts itself.
fn step(random: &mut Random) -> String {
    let hash = format!("(i32.add (i32.mul (global.get $hash) (i32.const 69069)) (i32.const {}))", random.below(1000));
    format!("(global.set $hash {hash}) (global.set $steps (i32.add (global.get $steps) (i32.const 1)))")
}

/// Random code that ends. `labels` has the number of results of each block around it, or `None` for a loop.
fn code(random: &mut Random, labels: &mut Vec<Option<usize>>) -> String {
    let values = |count: usize| "(global.get $hash)".repeat(count);
    let mut text = String::new();
    for _ in 0..=random.below(5) {
        text.extend((0..=random.below(3)).map(|_| step(random)));
        let bits = format!("(i32.and (i32.shr_u (global.get $hash) (i32.const {})) (i32.const 3))", random.below(28));
        let results = random.pick(&[0, 0, 0, 1, 1, 2]);
        let targets: Vec<usize> =
            (0..labels.len()).filter(|up| labels[labels.len() - 1 - up] == Some(results)).collect();
        let (result, mix) = ("(result i32)".repeat(results), "(call $mix)".repeat(results));
        let choice = random.below(if labels.len() < 6 { 9 } else { 4 });
        let mut inner = |random: &mut Random, label| {
            labels.push(label);
            let inner = code(random, labels) + &values(results);
            labels.pop();
            inner
        };
        let next = match choice {
            0..4 if targets.is_empty() => continue,
            0..3 => format!("{} (br_if {} (i32.eqz {bits})) {mix}", values(results), random.pick(&targets)),
            3 => {
                let table = [0; 3].map(|_| random.pick(&targets).to_string()).join(" ");
                return format!("{text} {} (br_table {table} {bits})", values(results));
            }
            4 | 5 => format!("(block {result} {}) {mix}", inner(random, Some(results))),
            // An operand stays on the stack, around a block that has a parameter.
            6 => format!(
                "{} (block (param i32) {result} (call $mix) {}) {mix} (call $mix)",
                values(2),
                inner(random, Some(results))
            ),
            7 => {
                let arms = [0; 2].map(|_| inner(random, Some(results)));
                format!("(if {result} {bits} (then {}) (else {})) {mix}", arms[0], arms[1])
            }
            _ => {
                let again = "(br_if 0 (i32.and (i32.lt_u (global.get $steps) (i32.const 500)) (global.get $hash)))";
                format!("(loop {result} {} {again}) {mix}", inner(random, None))
            }
        };
        text += &next;
    }
    text
}

/// Calls `run` with the unchanged `wasmi`. Returns its result, the number of steps, and the fuel that it used.
fn run(module: &[u8], input: i32) -> (i32, u64, u64) {
    let engine = Engine::new(Config::default().consume_fuel(true).compilation_mode(CompilationMode::Eager));
    let (module, mut store) = (wasmi::Module::new(&engine, module).expect("a valid module"), Store::new(&engine, ()));
    store.set_fuel(u64::MAX).expect("fuel");
    let instance = wasmi::Instance::new(&mut store, &module, &[]).expect("an instance");
    let result = instance.get_typed_func(&store, "run").and_then(|run| run.call(&mut store, input)).expect("a result");
    let steps = instance.get_global(&store, "steps").and_then(|steps| steps.get(&store).i32()).expect("a number");
    (result, steps as u64, u64::MAX - store.get_fuel().expect("fuel"))
}

#[test]
#[ignore = "slow"]
fn random_functions_compute_the_same_with_less_fuel() {
    let (mut before, mut after) = (0, 0);
    for seed in 0..150 {
        let body = code(&mut Random(seed), &mut vec![Some(1)]);
        let original = wat::parse_str(format!(
            r#"(module (global $hash (mut i32) (i32.const 0)) (global $steps (export "steps") (mut i32) (i32.const 0))
                (func $mix (param i32) (global.set $hash (i32.add (global.get $hash) (local.get 0))))
                (func (export "run") (param i32) (result i32) (global.set $hash (local.get 0)) {body} (global.get $hash)))"#
        ))
        .expect("a module");
        let prepared = prepare(&original).unwrap_or_else(|error| panic!("seed {seed}: {error}")).module;
        for input in [1, 0x1234_5678, -77_777_777] {
            let ((expected, steps, fuel_before), (result, same_steps, fuel)) =
                (run(&original, input), run(&prepared, input));
            assert_eq!((result, same_steps), (expected, steps), "seed {seed}");
            assert!(fuel >= steps * STEP_INSTRUCTIONS, "seed {seed}: nothing is free");
            (before, after) = (before + fuel_before, after + fuel);
        }
    }
    assert!(5 * after < 4 * before, "skipped code costs less: fuel {before} before and {after} after");
}

/// A fold with more items, and more code in `fold`.
fn fold_with(items: &str, code: &str) -> Vec<u8> {
    let module = format!(
        r#"(module (memory (export "memory") 1) {items}
            (func $alloc (export "alloc") (param i32) (result i32) (i32.const 8))
            (func (export "fold") (param i32 i32) (result i32) (local $step i32) {code} (i32.const 0))
            (func (export "save") (result i64) (i64.const 0))
            (func (export "load") (param i32 i32) (result i32) (i32.const 0)))"#
    );
    wat::parse_str(module).expect("a module")
}

#[test]
fn an_interpreter_pays_only_for_the_cases_that_it_runs() {
    const CASES: usize = 200;
    let labels: String = (0..CASES).map(|case| format!("{case} ")).collect();
    let case = format!("end {} br $done ", "(i32.store (i32.const 0) (local.get $step))".repeat(10));
    let switch = format!(
        "{} (br_table {labels} (i32.rem_u (local.get $step) (i32.const {CASES}))) {}",
        "block ".repeat(CASES),
        case.repeat(CASES)
    );
    for (steps, expected) in [(15_000, Ok(())), (25_000, Err(Cause::Fuel))] {
        let next =
            format!("(i32.lt_u (local.tee $step (i32.add (local.get $step) (i32.const 1))) (i32.const {steps}))");
        let module = fold_with("", &format!("(loop $next (block $done {switch}) (br_if $next {next}))"));
        let mut instance =
            Fold::compile(&module, &LIMITS).and_then(|fold| fold.start(Input::Json, &LIMITS)).expect("it starts");
        assert_eq!(instance.fold(b"[1]").map_err(|error| error.cause), expected, "{steps} steps of 42 instructions");
    }
}

#[test]
fn a_late_call_fails_for_its_fuel_if_that_ends_in_the_overtime() {
    let limits = Limits { fuel: 3 * FUEL_PORTION / INSTRUCTIONS_PER_FUEL, time: Duration::from_micros(1), ..LIMITS };
    let fold = |steps: u32, overtime_factor| {
        let next =
            format!("(i32.lt_u (local.tee $step (i32.add (local.get $step) (i32.const 1))) (i32.const {steps}))");
        let module = Module::compile(&fold_with("", &format!("(loop $next (br_if $next {next}))"))).expect("a module");
        let mut machine = work::finish(module.start(&limits)).expect("an instance");
        work::finish(machine.fold(b"[1]", overtime_factor)).map_err(|error| error.cause)
    };
    assert_eq!(fold(u32::MAX, 0), Err(Cause::Time));
    assert_eq!(fold(u32::MAX, u32::MAX), Err(Cause::Fuel));
    assert_eq!(fold(1_400_000, u32::MAX), Err(Cause::Time), "no call succeeds after its time");
}

#[test]
fn an_instance_counts_all_that_it_has() {
    let exports: String = (0..3000).map(|number| format!(r#"(export "{number:01000}" (func $alloc))"#)).collect();
    let grow = |table| {
        format!(
            "(if (i32.lt_s (table.grow {table} (ref.null func) (i32.const 100000)) (i32.const 0)) (then unreachable))"
        )
    };
    let cases = [
        ("tables", "(table 100000 funcref)".repeat(16), String::new(), 6_400_000),
        ("grown tables", "(table 0 funcref)".repeat(16), (0..16).map(grow).collect(), 6_400_000),
        ("segments", format!("(elem func {})", "0 ".repeat(800_000)), String::new(), 3_200_000),
        ("exports", exports, String::new(), 3_000_000),
    ];
    for (name, items, code, bytes) in cases {
        let fold = Fold::compile(&fold_with(&items, &code), &LIMITS).expect(name);
        let memory = |limits: &Limits| {
            let mut instance = fold.start(Input::Json, limits)?;
            instance.fold(b"[1]").map(|()| instance.memory())
        };
        let counted = memory(&LIMITS).expect(name);
        assert!((bytes..bytes + (1 << 20)).contains(&counted), "{name}: {counted}");
        let small = Limits { memory_bytes: 512 << 10, ..LIMITS };
        assert_eq!(memory(&small).map_err(|error| error.cause), Err(Cause::Memory), "{name}");
    }
}

/// 2,000 functions with 30,000 variables each.
fn many_variables() -> Vec<u8> {
    let mut module = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0".to_vec();
    for (section, item) in [(3, &b"\0"[..]), (10, b"\x06\x01\xb0\xea\x01\x7e\x0b")] {
        let content = [&b"\xd0\x0f"[..], &item.repeat(2000)].concat();
        metering::write_with_number(section, content.len(), &mut module);
        module.extend(content);
    }
    module
}

#[test]
fn refuses_small_modules_that_compile_to_much() {
    let (types, values) = ("i64 ".repeat(32), "i64.const 1 ".repeat(32));
    let wide = |code: String| {
        format!("(type $wide (func (param {types}) (result {types}))) (func $wide (type $wide) {values} {code})")
    };
    let cases = [
        ("branches", wide("local.get 0 i32.wrap_i64 br_if 0 ".repeat(110_000))),
        ("a table of branches", wide(format!("i32.const 0 br_table {}", "0 ".repeat(110_000)))),
        ("calls", wide("call $wide ".repeat(55_000))),
        ("blocks", wide("block (type $wide) end ".repeat(30_000))),
    ];
    let modules = cases.map(|(name, items)| (name, fold_with(&items, "")));
    for (name, module) in modules.into_iter().chain([("variables", many_variables())]) {
        let error = Fold::compile(&module, &LIMITS).expect_err(name);
        let message = format!("the compiled module needs more memory than {PROGRAM_BYTES_MAX} bytes");
        assert_eq!((error.cause, error.to_string()), (Cause::ModuleSize, message), "{name}");
    }
}
