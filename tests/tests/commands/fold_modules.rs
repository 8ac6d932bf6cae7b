//! Folds as their authors use them: `ursula fold` with the examples in each language, the same module in a browser, and
//! Yjs documents compared with Yjs. `.ci/run nightly` installs the compilers that the nightly tests need.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use tempfile::TempDir;
use ursula_tests::{Server, blocks, eventually, example, program, run, succeed};

use crate::api::browser::{browse, chromium};

/// The state of the events that `ursula fold new` creates.
const TOTALS: [&str; 3] = [r#""ann":1000"#, r#""bob":300"#, r#""Zoë 👋":9007199254740991"#];
/// Fuel limits the modules of these tests. Their time depends on the load of the machine.
const ANY_TIME: &str = "--time-ms-max=600000";

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace")
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// Runs `ursula fold` and returns its output.
#[track_caller]
fn fold<A: AsRef<OsStr>>(args: &[A]) -> String {
    let args: Vec<&OsStr> = [OsStr::new("fold")].into_iter().chain(args.iter().map(AsRef::as_ref)).collect();
    let output = run("ursula", &args, &[]);
    assert!(output.status.success(), "{args:?}: {}", text(&output));
    text(&output)
}

/// A new fold from `ursula fold new`.
fn new(language: &str) -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("orders");
    let output = fold(&[OsStr::new("new"), path.as_os_str(), OsStr::new("--language"), OsStr::new(language)]);
    assert!(output.contains("ursula fold test"), "{output}");
    (folder, path)
}

/// Tests a fold with the events beside it.
#[track_caller]
fn test(module: &Path, folder: &Path) {
    let events = folder.join("events.json");
    let output = fold(&[OsStr::new("test"), module.as_os_str(), events.as_os_str(), OsStr::new(ANY_TIME)]);
    assert!(TOTALS.iter().all(|total| output.contains(total)), "{output}");
}

/// The folder with the packages for these tests, installed unless they are.
fn packages() -> PathBuf {
    let folder = root().join("tests/folds");
    let lock = File::create(Path::new(env!("CARGO_TARGET_TMPDIR")).join("folds.lock")).expect("a lock file");
    lock.lock().expect("the lock of the packages");
    let wanted = fs::read(folder.join("package-lock.json")).expect("the lock file of npm");
    let installed = folder.join("node_modules/.installed");
    if fs::read(&installed).ok() != Some(wanted.clone()) {
        succeed(Command::new("npm").arg("ci").current_dir(&folder));
        fs::write(&installed, wanted).expect("a note of what is installed");
    }
    folder
}

/// Compiles the example in AssemblyScript.
fn assemblyscript() -> (TempDir, PathBuf) {
    let (guard, folder) = new("assemblyscript");
    let compilers = packages().join("node_modules/.bin");
    let path = std::env::var("PATH").expect("a path");
    succeed(
        Command::new("npm")
            .args(["run", "build"])
            .current_dir(&folder)
            .env("PATH", format!("{}:{path}", compilers.display())),
    );
    (guard, folder)
}

#[test]
#[ignore = "needs Node"]
fn a_fold_in_assemblyscript_works() {
    let (_guard, folder) = assemblyscript();
    let module = folder.join("fold.wasm");
    test(&module, &folder);
    // Its parser reads eight bytes at a time and caches keys, so keys have every length, with escapes at every position.
    let event = |n: usize| {
        let key = format!("{}{}{}", "k".repeat(n % 61), [r#"\""#, r"\\", "é", r"\u00e9", "#]"][n % 5], n % 2);
        match n % 3 {
            0 => format!(r#"{{"cents":{n},"custom":{{"cents":["{key}"]}},"customer":"{key}"}}"#),
            _ => format!(r#"{{ "customer" : "{key}", "cents": -{n}, "note": "{key}" }}"#),
        }
    };
    let events = folder.join("many.json");
    fs::write(&events, (0..700).map(event).collect::<Vec<_>>().join("\n")).expect("a file");
    let state = |program: &OsStr| {
        let flags = ["--output=json", ANY_TIME].map(OsStr::new);
        let output = fold(&[OsStr::new("test"), program, events.as_os_str(), flags[0], flags[1]]);
        serde_json::from_str::<serde_json::Value>(&output).expect("JSON")["state"].as_object().expect("totals").clone()
    };
    assert_eq!(state(module.as_os_str()), state(OsStr::new("sum /cents by /customer")));
}

#[test]
fn a_test_of_a_module_has_the_time_that_its_flag_names() {
    let folder = tempfile::tempdir().expect("a folder");
    let [module, events] = ["endless.wasm", "events.json"].map(|name| folder.path().join(name));
    let adder = include_str!("../../../gateway/folds/src/module/adder.wat");
    let endless = wat::parse_str(adder.replacen("(nop)", "(loop $forever (br $forever))", 1)).expect("a module");
    fs::write(&module, endless).expect("a file");
    fs::write(&events, "[9]").expect("a file");
    let args = ["fold".as_ref(), "test".as_ref(), module.as_os_str(), events.as_os_str(), "--time-ms-max=7".as_ref()];
    let output = run("ursula", &args, &[]);
    assert!(!output.status.success() && text(&output).contains("longer than 7ms"), "{}", text(&output));
}

#[test]
#[ignore = "nightly"]
fn nightly_online_a_fold_in_rust_works() {
    let (_guard, folder) = new("rust");
    let target = "wasm32-unknown-unknown";
    let mut cargo = Command::new("cargo");
    cargo.args(["build", "--release", "--target", target]).current_dir(&folder).env("CARGO_TARGET_DIR", "target");
    cargo.envs(std::env::var_os("URSULA_TEST_WASM_RUSTC").map(|rustc| ("RUSTC", rustc)));
    succeed(cargo.env_remove("RUSTC_WORKSPACE_WRAPPER").env_remove("RUSTFLAGS"));
    test(&folder.join("target").join(target).join("release/fold.wasm"), &folder);
}

/// Tests the script of a new fold, with these environment variables.
fn test_script(folder: &Path, variables: &[(&str, &Path)]) -> Output {
    let mut ursula = Command::new(program("ursula"));
    ursula.args(["fold", "test", "fold.js", "events.json"]).current_dir(folder).env_remove("URSULA_JAVASCRIPT");
    ursula.envs(variables.iter().copied()).output().expect("it runs")
}

#[test]
fn a_script_names_the_missing_compilers_of_its_engine() {
    let (_guard, folder) = new("javascript");
    let clang = folder.join("clang");
    fs::write(&clang, "#!/bin/sh\nexit 1\n").expect("a file");
    fs::set_permissions(&clang, Permissions::from_mode(0o755)).expect("a program");
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").expect("a path"));
    let output = test_script(&folder, &[("XDG_CACHE_HOME", &folder), ("PATH", Path::new(&path))]);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        text(&output).contains("error: cannot build the engine for JavaScript: it needs Cargo, and clang"),
        "{}",
        text(&output)
    );
    assert_eq!(fs::read_dir(folder.join("ursula")).expect("the cache").count(), 0);
}

#[test]
#[ignore = "nightly"]
fn nightly_online_a_fold_in_javascript_works() {
    let (_guard, folder) = new("javascript");
    let cache = folder.join("cache");
    let first = test_script(&folder, &[("XDG_CACHE_HOME", &cache)]);
    assert!(first.status.success() && TOTALS.iter().all(|total| text(&first).contains(total)), "{}", text(&first));
    assert!(text(&first).contains("building the engine") && !text(&first).contains("warning"), "{}", text(&first));
    let run = |script: &str| {
        fs::write(folder.join("fold.js"), script).expect("a script");
        // The engine is built once, so no compiler is needed.
        text(&test_script(&folder, &[("XDG_CACHE_HOME", &cache), ("PATH", &folder)]))
    };
    let cases = [
        ("function reduce(", "fold.js: the module cannot start: SyntaxError: "),
        ("function reduce(state) { return state", "SyntaxError: unexpected end of the script, at fold.js:1:"),
        ("let x = 1", "SyntaxError: the script does not define the function reduce(state, event)"),
        ("let reduce = 1", "fold.js: the module cannot start: TypeError: reduce is not a function"),
        (
            "function reduce(state, event) { return event.a.b }",
            "event 1: the module refuses an event: TypeError: cannot read property 'b' of undefined, at reduce (fold.js:1:",
        ),
        ("function reduce(state, event) { for (;;); }", "event 1: the function fold of the module "),
        (
            "function reduce(state, event) { return [reduce(state, event)] }",
            "RangeError: Maximum call stack size exceeded",
        ),
        (
            "function reduce(state = {}, event) { state.a = 1 }",
            "event 1: the module refuses an event: TypeError: reduce returned nothing",
        ),
        ("function reduce(state, event) { state ??= {} }", "the state is null after every event"),
        ("function reduce() { return { a: [1, new Map()] } }", "state.a[1] is a Map"),
        ("function reduce(state = { n: 0 }, event) { return { n: state.n + event.missing } }", "state.n is NaN"),
        ("function reduce() { return [-Infinity] }", "state[0] is infinite"),
        ("function reduce() { return new Set() }", "state is a Set"),
        ("function reduce() { return { n: 1n } }", "state.n is a BigInt"),
        ("function reduce(state = {}) { return state.a = state }", "state.a is a circular reference"),
        ("async function reduce() { await new Promise(() => {}) }", "a promise that is never settled"),
        ("function reduce(_, event) { console.log('at', [event.cents]); throw 1 }", "at [1250]\n"),
        ("let count = 0\nfunction reduce() { return ++count }", "saving and loading the state after "),
    ];
    for (script, message) in cases {
        let error = run(script);
        assert!(error.contains(message) && error.contains("error: ") && !error.contains("export"), "{script}: {error}");
    }
    // The engine writes states itself. Their text is that of `JSON.stringify`.
    let odd = r#"const odd = { 2: [undefined, () => 1, , -0, 1e21, 0.1, -2147483648], 1: new Date(0), u: undefined, s: Symbol(),
        '\0"\\\n\x1f': 'é한👋\ud83d-\udc4b', k: [{ toJSON: (key) => key }], b: new Uint8Array(2), w: Object('w'), t: true, n: null, e: {} }"#;
    let cases = [
        ("const two = await 2\nasync function reduce(state = 0) { return state + await two }".to_owned(), "8\n"),
        (
            "const deep = (n) => n ? [n].map((n) => deep(n - 1))[0] + 1 : 0\nconst reduce = () => deep(500)".to_owned(),
            "500\n",
        ),
        ("function reduce() { try { const f = () => [1].map(f); f() } catch { return 7 } }".to_owned(), "7\n"),
        (format!("// {}\nconst reduce = () => 1", "long ".repeat(40_000)), "1\n"),
    ];
    for (script, state) in cases {
        let output = run(&script);
        assert!(output.starts_with(state), "{script:.200}: {output}");
    }
    let output = run(&format!("{odd}\nconsole.log(JSON.stringify(odd))\nconst reduce = () => odd"));
    assert!(output.starts_with("{\"1\":\"1970") && output.lines().next() == output.lines().last(), "{output}");
    ordinary_scripts_have_enough_fuel(&folder, &cache);
    the_commands_of_the_guide_push_a_script(&folder, &cache);
}

/// `cache` has the engine.
fn the_commands_of_the_guide_push_a_script(folder: &Path, cache: &Path) {
    let server = Server::dev();
    let mut output = String::new();
    for line in blocks("docs/guides/writing-folds.md", "text").concat().lines() {
        let mut ursula = Command::new(program("ursula"));
        ursula.args(line.split(' ').skip(1)).current_dir(folder).env("URSULA_URL", &server.base_url);
        output += &succeed(ursula.env_remove("URSULA_JAVASCRIPT").env("XDG_CACHE_HOME", cache));
    }
    assert!(TOTALS.iter().all(|total| output.contains(total)) && output.contains("pushed totals"), "{output}");
}

/// Each event is one call with the default fuel. `cache` has the engine.
fn ordinary_scripts_have_enough_fuel(folder: &Path, cache: &Path) {
    let script = r#"function reduce(_, { task }) {
        const items = []
        for (let id = 0; id < 100000; id++) items.push({ id, price: (id * 7919) % 100003, group: "group-" + (id % 50) })
        if (task === "filter") return items.filter((item) => item.id % 4 === 0).length
        if (task === "sort") return items.sort((a, b) => b.price - a.price)[0].price
        if (task === "group") return Object.keys(Object.groupBy(items, (item) => item.group)).length
        for (;;);
    }"#;
    let (file, settings) = (folder.join("fold.js"), folder.join("settings.toml"));
    fs::write(&file, script).expect("a script");
    fs::write(&settings, "[gateway]\nfold_time_ms_max = 600000\nop_timeout_ms = 600000\n").expect("settings");
    let server = Server::dev_with(&["--config", settings.to_str().expect("text")]);
    let mut push = Command::new(program("ursula"));
    push.args(["fold", "push", "--prefix=", "--url", &server.base_url]).arg(file);
    succeed(push.env_remove("URSULA_JAVASCRIPT").env("XDG_CACHE_HOME", cache));
    for (task, state, error) in [
        ("filter", "25000", None),
        ("sort", "100002", None),
        ("group", "50", None),
        ("loop", "null", Some("out_of_fuel")),
    ] {
        let (path, json) = (format!("/v1/stream/{task}"), [("Content-Type", "application/json")]);
        assert_eq!(server.request("PUT", &path, &json, format!(r#"{{"task":"{task}"}}"#)).status, 201);
        // A debug build on a busy machine is slow, so the test waits as long as the server.
        let read = server.connect().with_patience(Duration::from_secs(600)).request(
            "GET",
            &format!("{path}/state?partial=true"),
            &[],
            "",
        );
        let cause = read.header("stream-fold-error").and_then(|error| error.split(':').next());
        assert_eq!((&*read.text(), cause), (state, error), "{task}");
    }
}

#[test]
fn a_script_names_the_sources_that_cargo_cannot_download() {
    let (_guard, folder) = new("javascript");
    for (name, script) in [("clang", "exit 0"), ("cargo", "echo 'error: no registry' >&2; exit 101")] {
        fs::write(folder.join(name), format!("#!/bin/sh\n{script}\n")).expect("a file");
        fs::set_permissions(folder.join(name), Permissions::from_mode(0o755)).expect("a program");
    }
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").expect("a path"));
    let output = text(&test_script(&folder, &[("XDG_CACHE_HOME", &folder), ("PATH", Path::new(&path))]));
    for part in ["Cargo cannot download the sources of QuickJS", "error: no registry", "--javascript"] {
        assert!(output.contains(part), "{output}");
    }
}

#[test]
fn an_engine_of_another_version_is_reported() {
    let (_guard, folder) = new("javascript");
    let engine = folder.join("engine.wasm");
    fs::write(&engine, [&b"URSULA-FOLD-SCRIPT\n"[..], &[0; 1000]].concat()).expect("a file");
    let output = text(&test_script(&folder, &[("URSULA_JAVASCRIPT", &engine)]));
    assert!(output.contains("engine.wasm is the engine of another version"), "{output}");
}

#[test]
#[ignore = "needs a browser"]
fn the_same_module_runs_in_a_page() {
    let Some(chromium) = chromium() else {
        println!("left out: there is no Chromium on PATH");
        return;
    };
    let (_guard, folder) = assemblyscript();
    let server = Server::dev();
    let page = fs::read_to_string(root().join("gateway/folds/examples/browser/index.html")).expect("a page");
    // Tells what the page shows.
    let page = page.replace("textContent = text(save())", "textContent = text(save())\n  fetch(\"seen\", { method: \"POST\", body: text(save()), headers: { \"Content-Type\": \"text/plain\" } })");
    fs::write(folder.join("index.html"), page).expect("a page");
    let upload = example("docs/reference/fold-programs.md", "@index.html");
    let upload = upload.replace("http://127.0.0.1:4437", &server.base_url).replace("curl ", "curl -sSf ");
    succeed(Command::new("bash").args(["-ec", &upload]).current_dir(&folder));
    assert_eq!(server.request("PUT", "/v1/stream/orders/seen", &[("Content-Type", "text/plain")], "").status, 201);
    let (_profile, browser) = browse(&chromium, &[], &format!("{}/v1/stream/orders/index.html", server.base_url));
    eventually("the page to show the state", || {
        assert!(browser.try_wait().is_none(), "{}", browser.output());
        let seen = server.request("GET", "/v1/stream/orders/seen", &[], "").text();
        TOTALS.iter().all(|total| seen.contains(total)).then_some(())
    });
    browser.kill();
}

#[test]
#[ignore = "needs Node"]
fn documents_equal_those_of_yjs() {
    let packages = packages();
    let folder = tempfile::tempdir().expect("a folder");
    let [all, first, state] = ["all.json", "first.json", "state"].map(|name| folder.path().join(name));
    let node = |args: &[&OsStr]| succeed(Command::new("node").arg("yjs.js").args(args).current_dir(&packages));
    for seed in ["1", "2", "3"] {
        node(&[OsStr::new("write"), OsStr::new(seed), all.as_os_str(), first.as_os_str()]);
        for events in [&first, &all] {
            let args = [OsStr::new("test"), OsStr::new("yjs"), events.as_os_str(), OsStr::new("--write")];
            fold(&[&args[..], &[state.as_os_str()]].concat());
            node(&[OsStr::new("compare"), all.as_os_str(), events.as_os_str(), state.as_os_str()]);
        }
    }
}

#[test]
fn the_examples_are_those_of_the_document() {
    let document = fs::read_to_string(root().join("docs/guides/writing-folds.md")).expect("a document");
    let script = fs::read_to_string(root().join("gateway/folds/examples/javascript/fold.js")).expect("a script");
    let function = &script[script.find("function").expect("a function")..];
    assert!(document.contains(function), "docs/guides/writing-folds.md shows another function than the example");
}
