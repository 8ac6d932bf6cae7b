//! Runs the commands of each document in their order, and compares their output with the one that is shown.
//!
//! - A `sh` block must succeed.
//! - A `sh stays` block is one command that keeps running in a terminal of its own. Ctrl-C ends it at the next heading, or
//!   at the end of the document if the command stands before the second heading.
//! - An `http` block after a `sh` block is the last response of `curl -i`. Left out are only the headers that every response
//!   has, and what `...` stands for.
//! - A `python run` block must succeed, with the client library of this tree.
//! - A `text output` block is the whole output of the block before it; `...` stands for any text. In a section with a command that
//!   stays, each of its lines must be a line of the output of that section.
//!
//! `documents/coverage.txt` lists all other blocks, each with its test or the reason why it has none.
//!
//! The programs are on `PATH`. Commands run in the root of the tree, or in an empty folder if they create files.
//!
//! Documents name ports that other servers may use. So `127.0.0.1` is replaced by another loopback address, in the text and
//! in the default settings of the programs.

mod clusters;
mod coverage;
mod hosts;
mod servers;
mod single_server;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use ursula_tests::{Process, eventually, program, without_checks};

/// Documents whose commands create files.
const IN_AN_EMPTY_FOLDER: [&str; 4] =
    ["docs/operate/cluster.md", "docs/guides/export.md", "docs/operate/object-store.md", "docs/operate/security.md"];
const FOLDERS: [&str; 11] = [
    "",
    "docs",
    "docs/start",
    "docs/guides",
    "docs/operate",
    "docs/reference",
    "docs/internals",
    "docs/formats",
    "docs/adr",
    "bench",
    "tests/js",
];
/// Headers that `http` blocks leave out: names, or whole lines.
const HEADERS_OF_EVERY_RESPONSE: [&str; 8] = [
    "access-control-allow-origin",
    "access-control-expose-headers",
    "content-length",
    "cross-origin-resource-policy",
    "date",
    "transfer-encoding",
    "vary: origin",
    "x-content-type-options",
];

struct Block {
    language: String,
    text: String,
    /// Document and line, for messages.
    place: String,
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace")
}

fn documents() -> Vec<PathBuf> {
    let mut found = Vec::new();
    for folder in FOLDERS {
        for entry in fs::read_dir(root().join(folder)).expect("a folder of documents") {
            let path = entry.expect("an entry").path();
            if path.extension().is_some_and(|extension| extension == "md") {
                found.push(path.strip_prefix(root()).expect("below the root").to_owned());
            }
        }
    }
    found.sort();
    found
}

/// The fenced blocks of each section. The first section ends at the second heading.
fn sections(document: &Path) -> Vec<Vec<Block>> {
    let text = fs::read_to_string(root().join(document)).expect("a document");
    let mut sections = vec![Vec::new()];
    let mut headings = 0;
    let mut open: Option<Block> = None;
    for (number, line) in text.lines().enumerate() {
        // A block in a list is indented.
        match (&mut open, line.trim_start().strip_prefix("```")) {
            (None, Some(language)) => {
                let place = format!("{}:{}", document.display(), number + 1);
                open = Some(Block { language: language.trim().to_owned(), text: String::new(), place });
            }
            (Some(_), Some(_)) => sections.last_mut().expect("a section").extend(open.take()),
            (Some(block), None) => block.text.push_str(&format!("{line}\n")),
            (None, None) if line.starts_with('#') => {
                headings += 1;
                if headings > 1 {
                    sections.push(Vec::new());
                }
            }
            (None, None) => {}
        }
    }
    assert!(open.is_none(), "{} ends within a block", document.display());
    sections
}

/// Runs the commands of one document, at an address of its own.
struct Shell {
    address: String,
    programs: String,
    /// Temporary files of the commands.
    folder: TempDir,
    /// The current directory of the commands.
    directory: PathBuf,
}

impl Shell {
    fn new() -> Shell {
        // Test processes that run at the same time have different ids, so they use different loopback addresses.
        let [_, a, b, c] = std::process::id().to_be_bytes();
        let address = format!("127.{}.{b}.{}", a.saturating_add(100), c.max(1));
        let ursula = program("ursula");
        let programs = ursula.parent().expect("a folder").to_str().expect("a path of text").to_owned();
        let folder = tempfile::tempdir().expect("a folder");
        // As on a terminal.
        fs::write(folder.path().join(".curlrc"), "no-progress-meter").expect("a file");
        Shell { address, programs, folder, directory: root().to_owned() }
    }

    fn in_an_empty_folder() -> Shell {
        let shell = Shell::new();
        Shell { directory: shell.folder.path().to_owned(), ..shell }
    }

    fn localize(&self, text: &str) -> String {
        text.replace("127.0.0.1", &self.address)
    }

    fn command(&self, script: &str) -> Command {
        let mut command = Command::new("bash");
        command.args(["-euo", "pipefail", "-c", script]).current_dir(&self.directory);
        for (key, _) in std::env::vars_os() {
            // Variables that cargo sets for this test must not reach a cargo that a document runs.
            let key = key.to_string_lossy().into_owned();
            let of_this_test = ["URSULA_", "CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_BIN_", "NEXTEST", "RUST_LOG"];
            if of_this_test.iter().any(|start| key.starts_with(start)) {
                command.env_remove(key);
            }
        }
        let at = |port: u16| format!("{}:{port}", self.address);
        command
            .env("PATH", format!("{}:{}", self.programs, std::env::var("PATH").expect("a PATH")))
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("NO_COLOR", "1")
            .env("TMPDIR", self.folder.path())
            .env("CURL_HOME", self.folder.path())
            .env("URSULA_URL", format!("http://{}", at(4437)))
            .env("URSULA_GATEWAY_LISTEN", at(4437))
            .env("URSULA_GATEWAY_OPERATIONS_LISTEN", at(4436))
            .env("URSULA_GATEWAY_NODES", format!("[\"{}\"]", at(4438)))
            .env("URSULA_NODE_LISTEN", at(4438))
            .env("URSULA_NODE_OPERATIONS_LISTEN", at(4439))
            .env("URSULA_DEV_GATEWAY", format!("{{listen=\"{}\",operations_listen=\"{}\"}}", at(4437), at(4436)))
            .env("URSULA_DEV_NODE", format!("{{operations_listen=\"{}\"}}", at(4439)));
        command
    }

    fn run_document(&self, document: &Path) {
        let mut sections = sections(document).into_iter();
        let whole_document = self.run_section(document, &sections.next().expect("a first section"));
        for blocks in sections {
            stop(self.run_section(document, &blocks));
        }
        stop(whole_document);
    }

    /// Returns the commands that keep running.
    fn run_section(&self, document: &Path, blocks: &[Block]) -> Vec<Process> {
        let mut terminals: Vec<Process> = Vec::new();
        let mut outputs: Vec<String> = Vec::new();
        let exceptions = coverage::exceptions();
        let should_run = |block: &&Block| !exceptions.iter().any(|listed| listed.covers(document, block));
        let mut blocks = blocks.iter().filter(should_run).peekable();
        while let Some(block) = blocks.next() {
            let text = self.localize(&block.text);
            match block.language.as_str() {
                "sh" => {
                    let shows_response = blocks.peek().is_some_and(|next| next.language == "http");
                    outputs.push(self.run(block, &text, shows_response));
                }
                "python run" => {
                    let script = format!("PYTHONPATH=clients/python python3 <<'END'\n{text}END");
                    outputs.push(self.run(block, &script, false));
                }
                "sh stays" => terminals.push(Process::spawn(&block.place, self.command(&format!("exec {text}")))),
                "http" => assert_response(&block.place, &text, outputs.last().expect("a command")),
                "text output" if terminals.is_empty() => {
                    let actual = outputs.last().expect("a command").trim_end();
                    assert!(
                        matches(text.trim_end(), actual),
                        "{} shows\n{text}but the output is\n{actual}",
                        block.place
                    );
                }
                "text output" => {
                    for line in text.lines().map(single_spaced).filter(|line| !matches!(line.as_str(), "" | "...")) {
                        eventually(&format!("{line:?} of {}", block.place), || {
                            let running = terminals.iter().map(|terminal| without_checks(&terminal.output()));
                            let mut all = running.chain(outputs.clone());
                            let is_shown = |actual: &str| matches(&line, &single_spaced(actual));
                            all.any(|output| output.lines().any(is_shown)).then_some(())
                        });
                    }
                }
                other => assert_eq!(other, "json", "{}: is this a command?", block.place),
            }
        }
        terminals
    }

    /// Runs a block to its end, and returns its output with the offsets as the documents show them.
    fn run(&self, block: &Block, script: &str, may_be_refused: bool) -> String {
        let output = self.command(&format!("exec 2>&1\n{script}")).output().expect("bash runs");
        let text = without_checks(&String::from_utf8_lossy(&output.stdout));
        assert!(output.status.success(), "{} fails: {}\n{text}", block.place, output.status);
        // curl succeeds whatever the server answers.
        let was_refused =
            ["HTTP/1.1 4", "HTTP/1.1 5", "HTTP/2 4", "HTTP/2 5", "{\"error\":"].iter().any(|sign| text.contains(sign));
        assert!(may_be_refused || !was_refused, "{} was refused:\n{text}", block.place);
        text
    }
}

/// The padding of a column depends on its values, such as the replaced address.
fn single_spaced(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn stop(terminals: Vec<Process>) {
    for terminal in terminals.iter().rev() {
        assert!(terminal.try_wait().is_none(), "a command ended that should stay: {}", terminal.output());
        terminal.interrupt();
        terminal.wait();
    }
}

/// Compares the last response in `output` with the one that the document shows.
#[track_caller]
fn assert_response(place: &str, shown: &str, output: &str) {
    let start = output.rfind("HTTP/1.1 ").max(output.rfind("HTTP/2 "));
    let start = start.unwrap_or_else(|| panic!("{place}: no response in {output:?}"));
    let actual = output[start..].replace("\r\n", "\n");
    let ((shown_head, shown_body), (actual_head, actual_body)) = (split(shown), split(&actual));
    let same_head = shown_head.len() == actual_head.len()
        && shown_head.iter().zip(&actual_head).all(|(shown, actual)| matches(shown, actual));
    assert!(same_head && matches(shown_body, actual_body), "{place} shows\n{shown}\nbut the response is\n{actual}");
}

/// The status line and the sorted headers, without those of every response; and the body.
fn split(response: &str) -> (Vec<&str>, &str) {
    let (head, body) = response.split_once("\n\n").unwrap_or((response, ""));
    let is_shown = |line: &&str| {
        let name = line.split(':').next().unwrap_or_default();
        !HEADERS_OF_EVERY_RESPONSE.iter().any(|header| [name, line.trim_end()].contains(header))
    };
    let mut head: Vec<&str> = head.trim_end().lines().map(str::trim_end).filter(is_shown).collect();
    head[1..].sort_unstable();
    (head, body.trim_end())
}

/// Whether both are equal, apart from what each `...` in `shown` stands for.
fn matches(shown: &str, actual: &str) -> bool {
    let Some((start, rest)) = shown.split_once("...") else { return shown == actual };
    let Some(mut actual) = actual.strip_prefix(start) else { return false };
    let mut parts: Vec<&str> = rest.split("...").collect();
    let end = parts.pop().unwrap_or_default();
    for part in parts {
        match actual.split_once(part) {
            Some((_, rest)) => actual = rest,
            None => return false,
        }
    }
    actual.ends_with(end)
}

#[test]
#[ignore = "slow"]
fn commands_of_the_documents_work() {
    // Commands of documents have a deadline, and `cargo run` may have to compile first.
    let built = Shell::new().command("cargo build").output().expect("bash runs");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    for document in documents() {
        let creates_files = IN_AN_EMPTY_FOLDER.iter().any(|name| Path::new(name) == document);
        let shell = if creates_files { Shell::in_an_empty_folder() } else { Shell::new() };
        shell.run_document(&document);
    }
}

#[test]
fn dots_stand_for_any_text() {
    for (shown, actual) in [("a", "a"), ("etag: \"...\"", "etag: \"x\""), ("a...c...", "abcd"), ("...", "")] {
        assert!(matches(shown, actual), "{shown} {actual}");
    }
    for (shown, actual) in [("a", "b"), ("a", "ab"), ("a...c", "abd"), ("a...b...c", "ac"), ("ab...bc", "abc")] {
        assert!(!matches(shown, actual), "{shown} {actual}");
    }
}
