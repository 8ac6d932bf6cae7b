//! Tests of the commands for folds.

use ursula_folds::examples::EVENTS;

use super::*;

fn flags(fold: &str, events: &Path) -> TestFlags {
    TestFlags {
        fold: fold.to_owned(),
        events: events.to_owned(),
        write: None,
        skip_refused: false,
        time_ms_max: 1000,
        engine: EngineFlags { javascript: Some(events.with_file_name("engine.wasm")) },
        output: Format::Json,
    }
}

#[test]
fn tests_a_built_in_fold() {
    let folder = tempfile::tempdir().expect("a folder");
    let [events, state] = ["events.json", "state"].map(|name| folder.path().join(name));
    fs::write(&events, EVENTS.1).expect("events");
    let flags = TestFlags { write: Some(state.clone()), ..flags("sum /cents by /customer", &events) };
    let (text, value) = test(&flags).expect("valid events");
    let totals = r#"{"Zoë 👋":9007199254740991,"ann":1000,"bob":300}"#;
    assert!(text.starts_with(&format!("{totals}\n\n4 events, ")), "{text}");
    assert_eq!(value["state"]["ann"], 1000);
    assert_eq!(fs::read_to_string(state).expect("the state"), totals);
}

#[test]
fn counts_the_events_that_it_skips() {
    let folder = tempfile::tempdir().expect("a folder");
    let events = folder.path().join("events.json");
    fs::write(&events, r#"[1, "2", 3]"#).expect("events");
    let (text, value) = test(&TestFlags { skip_refused: true, ..flags("sum", &events) }).expect("no failure");
    assert!(text.starts_with("4\n\n3 events, 1 skipped, "), "{text}");
    assert_eq!(value["skipped"], 1);
}

/// A text as other editors save it: with a byte order mark, with CRLF, and in UTF-16.
fn variants(text: &str) -> [Vec<u8>; 3] {
    let marked = format!("\u{feff}{text}");
    let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    [marked.into(), text.replace('\n', "\r\n").into(), utf16]
}

#[test]
fn reads_events_and_scripts_as_editors_save_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let [events, script, engine] = ["events.json", "fold.js", "engine.wasm"].map(|name| folder.path().join(name));
    let flags = flags("sum /cents by /customer", &events);
    for bytes in variants(EVENTS.1) {
        fs::write(&events, bytes).expect("events");
        assert_eq!(test(&flags).expect("valid events").1["state"]["Zoë 👋"], 9_007_199_254_740_991_u64);
    }
    let text = "// Zoë\nfunction reduce() {}\n";
    let room = [&b"URSULA-FOLD-SCRIPT\n"[..], &[0; 64]].concat();
    fs::write(engine, &room).expect("a file");
    for bytes in variants(text) {
        fs::write(&script, bytes).expect("a script");
        assert_eq!(module(&script, &flags.engine).expect("a module"), pack(&room, text).expect("a module"));
    }
}

#[test]
fn explains_what_is_wrong() {
    let folder = tempfile::tempdir().expect("a folder");
    let [events, module] = ["events.json", "fold.wasm"].map(|name| folder.path().join(name));
    fs::write(&events, r#"{"a": 1} {"a": "x"}"#).expect("events");
    fs::write(&module, "function").expect("a file");
    let module = module.display().to_string();
    let script = folder.path().join("fold.js").display().to_string();
    fs::write(&script, "").expect("a file");
    let cases = [
        (&*script, "engine.wasm: No such file or directory"),
        ("sum /a", "event 2: the value is a string, not a number"),
        ("total", "\"total\" is not a built-in fold: use one of "),
        ("missing.wasm", "there is no file missing.wasm"),
        (&*module, "fold.wasm: the file is not a WASM module in binary form"),
    ];
    for (fold, message) in cases {
        let failure = test(&flags(fold, &events)).expect_err(fold);
        assert!(failure.text.contains(message), "{}", failure.text);
    }
    fs::write(&events, "[1, ").expect("events");
    assert!(test(&flags("count", &events)).expect_err("no JSON").text.contains("events.json: EOF while parsing"));
}

#[test]
fn reads_events_in_an_array_or_one_after_the_other() {
    let texts = |text| events(text).map(|events| events.iter().map(|event| event.get().to_owned()).collect::<Vec<_>>());
    assert_eq!(texts("[1, [2]]").expect("an array"), ["1", "[2]"]);
    assert_eq!(texts("{}\n[2]\n").expect("lines"), ["{}", "[2]"]);
    assert_eq!(texts("").expect("nothing"), [""; 0]);
}

#[test]
fn creates_a_fold_once() {
    let folder = tempfile::tempdir().expect("a folder");
    let flags = new::NewFlags { name: folder.path().join("orders"), language: new::Language::Rust };
    let (text, _) = new::run(&flags).expect("a new folder");
    assert!(text.contains("ursula fold test target/wasm32-unknown-unknown/release/fold.wasm events.json"), "{text}");
    assert!(flags.name.join("src/state.rs").exists() && flags.name.join("events.json").exists());
    assert!(new::run(&flags).expect_err("it exists").text.ends_with("orders exists already: choose another name"));
}
