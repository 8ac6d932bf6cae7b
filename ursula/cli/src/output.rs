//! The output of a command: progress line by line, and a result as text or as one JSON object.

use std::cell::RefCell;
use std::io::{ErrorKind, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

use serde_json::{Value, json};

use crate::failure::{End, Failure};
use crate::format::Format;

/// Why a result did not reach standard output.
static WRITE_ERROR: OnceLock<std::io::Error> = OnceLock::new();

/// Prints progress, results and failures in the requested format.
pub struct Output {
    json: bool,
    /// The last line of progress, which is not repeated.
    last: RefCell<String>,
}

impl Output {
    /// With `json`, results are printed as JSON.
    pub fn new(json: bool) -> Output {
        Output { json, last: RefCell::default() }
    }

    /// Prints a line of progress.
    pub fn progress(&self, line: &str) {
        if *self.last.borrow() == line {
            return;
        }
        line.clone_into(&mut self.last.borrow_mut());
        // A closed pipe must not stop the command.
        let _ = if self.json { writeln!(std::io::stderr(), "{line}") } else { writeln!(std::io::stdout(), "{line}") };
    }

    /// Prints the result.
    pub fn result(&self, text: &str, value: &Value) {
        self.line(text.trim_end(), value);
    }

    /// Prints one of several results. False if nothing more can be printed.
    pub fn line(&self, text: &str, value: &Value) -> bool {
        print(if self.json { format!("{value}\n") } else { format!("{text}\n") }.as_bytes())
    }

    /// Prints a warning about a command that has succeeded.
    pub fn warning(&self, text: &str) {
        let _ = writeln!(std::io::stderr(), "warning: {text}");
    }

    /// Prints a remark for people beside the result.
    pub fn note(&self, text: &str) {
        if !self.json {
            let _ = writeln!(std::io::stderr(), "note: {text}");
        }
    }

    /// Prints problems for people. The result in JSON has them already.
    pub fn problems(&self, problems: &[String]) {
        if !self.json && !problems.is_empty() {
            let _ = writeln!(std::io::stderr(), "error: {}", problems.join("; "));
        }
    }

    /// Prints a new status; on a terminal it replaces the previous one. False if nothing more can be printed.
    pub fn refresh(&self, text: &str, value: &Value) -> bool {
        if !self.json && std::io::stdout().is_terminal() {
            return print(format!("\x1b[H\x1b[2J{text}").as_bytes());
        }
        self.line(text, value)
    }

    /// Prints why the command failed, and returns its exit code.
    pub fn failed(&self, failure: &Failure) -> ExitCode {
        if self.json && failure.end != End::Different {
            let late = failure.end == End::Late;
            let error = json!({ "error": { "message": failure.text, "code": failure.code, "in_progress": late } });
            let _ = writeln!(std::io::stdout(), "{error}");
        }
        match failure.end {
            End::Unread | End::Different => {}
            End::Interrupted => drop(writeln!(std::io::stderr(), "{}", failure.text)),
            End::Refused | End::Late | End::Unknown | End::Undecided => {
                drop(writeln!(std::io::stderr(), "error: {}", failure.text));
            }
        }
        ExitCode::from(failure.exit_code())
    }
}

/// Writes a result to standard output. False if that fails, which [`exit_code`] reports unless the reader has closed the pipe.
pub fn print(result: &[u8]) -> bool {
    let mut out = std::io::stdout();
    let Err(error) = out.write_all(result).and_then(|()| out.flush()) else { return true };

    if error.kind() != ErrorKind::BrokenPipe {
        WRITE_ERROR.get_or_init(|| error);
    }
    false
}

/// The exit code of a command, which is no success if its result was lost, as on a full disk.
pub fn exit_code(of_command: ExitCode) -> ExitCode {
    match WRITE_ERROR.get().filter(|_| of_command == ExitCode::SUCCESS) {
        Some(error) => {
            let text = format!("the command has run, but cannot write its result to standard output: {error}");
            Output::new(false).failed(&Failure::refused(text))
        }
        None => of_command,
    }
}

/// Runs a command on a multi-threaded runtime.
pub fn on_runtime(format: Format, work: impl AsyncFnOnce(&Output) -> Result<ExitCode, Failure>) -> ExitCode {
    let output = Output::new(format == Format::Json);
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return output.failed(&Failure::refused(error.to_string())),
    };
    match runtime.block_on(work(&output)) {
        Ok(code) => code,
        Err(failure) => output.failed(&failure),
    }
}
