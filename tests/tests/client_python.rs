//! The installation of the Python client outside of this tree. `.ci/suite` runs its own tests.

use std::path::Path;
use std::process::{Command, Output};

use ursula_tests::{Server, blocks};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace")
}

/// Runs a command in `folder`, and returns its output.
fn run(folder: &Path, command: &mut Command) -> String {
    let name = format!("{command:?}");
    // Compiled modules must not appear in the tree.
    let command = command.current_dir(folder).env("PYTHONDONTWRITEBYTECODE", "1");
    let Output { status, stdout, stderr } = command.output().unwrap_or_else(|error| panic!("{name}: {error}"));
    let text = String::from_utf8_lossy(&[&stdout[..], &stderr[..]].concat()).into_owned();
    assert!(status.success(), "{name} fails:\n{text}");
    text
}

/// From the repository, as users do, into a wheel, and from there into an environment without anything else, where a guide
/// works.
#[test]
#[ignore = "downloads packages"]
fn online_the_python_client_installs_from_the_repository() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    run(folder, Command::new("python3").args(["-m", "venv", "python"]));
    let pip = || Command::new(folder.join("python/bin/pip"));
    let source = format!("git+file://{}#subdirectory=clients/python", root().display());
    run(folder, pip().args(["wheel", "--quiet", "--wheel-dir", "wheels", &source]));
    run(folder, pip().args(["install", "--quiet", "--no-index", "--find-links", "wheels", "ursula-client"]));
    let server = Server::dev();
    let [code, shown] = ["python", "text output"].map(|language| blocks("docs/guides/replay.md", language).concat());
    let typed = "import pathlib, ursula_client
assert pathlib.Path(ursula_client.__file__).with_name('py.typed').exists()\n";
    let code = typed.to_owned() + &code.replace("http://127.0.0.1:4437", &server.base_url);
    let output = run(folder, Command::new(folder.join("python/bin/python")).args(["-c", &code]));
    assert_eq!(output, shown);
}
