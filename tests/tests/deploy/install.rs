//! Installations of the server and the Rust client from the repository, with the documented commands.

use std::fs;
use std::path::Path;
use std::process::Command;

use ursula_tests::{Process, blocks, program};

/// Where the documents expect a checkout.
const REPOSITORY: &str = "../ursula";

/// Runs a documented command in `folder`, with this repository as the checkout. Returns its output.
fn shell(folder: &Path, command: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let command = command.replacen(REPOSITORY, &root.display().to_string(), 1);
    // A folder of its own, so that the programs of other tests stay as they are.
    let target = program("").parent().expect("the folder of all profiles").join("install");
    let mut bash = Command::new("bash");
    bash.args(["-euo", "pipefail", "-c", &command]).current_dir(folder).env("CARGO_TARGET_DIR", target);
    let output = bash.env_remove("RUSTC_WORKSPACE_WRAPPER").output().expect("bash runs");
    assert!(output.status.success(), "{command} fails:\n{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

/// The only block with commands of Cargo that contain the path of the checkout.
fn documented(document: &str) -> String {
    let is_wanted = |text: &String| text.starts_with("cargo ") && text.contains(REPOSITORY);
    let found: Vec<String> = blocks(document, "text").into_iter().filter(is_wanted).collect();
    assert_eq!(found.len(), 1, "{document}: {found:?}");
    found[0].trim().to_owned()
}

#[test]
#[ignore = "nightly"]
fn nightly_online_the_server_and_the_rust_client_install_from_the_repository() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    // Without optimisation, which takes most of the time.
    shell(folder, &format!("{} --debug --root .", documented("docs/start/install.md")));
    let mut server = Command::new(folder.join("bin/ursula"));
    let listen = ["--listen", "--operations-listen", "--node-operations-listen"];
    server.arg("dev").args(listen.into_iter().flat_map(|flag| [flag, "127.0.0.1:0"]));
    let server = Process::spawn("the installed server", server);
    let serving = server.line_with("serves streams on ");
    let url = serving.split(' ').find(|word| word.starts_with("http://")).expect("an address");
    assert!(shell(folder, &format!("curl --silent --fail {url}/console/main.js")).contains("streamScreen"));

    let readme = "clients/rust/README.md";
    shell(folder, "cargo new --quiet app");
    let app = folder.join("app");
    shell(&app, &documented(readme));
    fs::write(app.join("src/main.rs"), &blocks(readme, "rust")[0]).expect("a file");
    // The first block has the commands above.
    assert_eq!(shell(&app, &format!("cargo run --quiet -- {url}")), blocks(readme, "text")[1]);
}
