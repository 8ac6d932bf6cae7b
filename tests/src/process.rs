//! A program of this workspace as a child process: its output, signals and exit.

use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader, PipeWriter, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use rustix::process::{
    Pid, Resource, Rlimit, Signal, WaitId, WaitIdOptions, getrlimit, kill_process, setrlimit, waitid,
};

use crate::wait::{excerpt, observe};
use crate::{PATIENCE, eventually, program};

/// Lines of output that are kept; the oldest are dropped first.
const LINES_MAX: usize = 20_000;
/// Follows the output of a process that has exited. The pipe itself need not end, since a child of the process may have it.
const END_MARK: &str = "\0end of output\0";

/// A running program. Killed when dropped; its output is printed if the test fails.
#[derive(Debug)]
pub struct Process {
    name: String,
    pid: Pid,
    child: Mutex<Child>,
    output: Arc<Mutex<Vec<String>>>,
    /// Empty once the process has exited and `output` is complete.
    pipes: Mutex<Vec<Pipe>>,
}

/// Raises the limit of open files to the hard one, for this process and the servers that it starts.
///
/// # Panics
/// If the system refuses that.
pub fn raise_open_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("a limit up to the hard one");
}

/// Runs a program of this workspace until it exits; `timeout` terminates a program that does not. See
/// [`Process::start`].
///
/// # Panics
/// If the program cannot be started.
pub fn run<A: AsRef<OsStr>>(name: &str, args: &[A], env: &[(&str, &str)]) -> Output {
    run_file(&program(name), args, env)
}

/// The same for a program at any path.
pub(crate) fn run_file<A: AsRef<OsStr>>(file: &Path, args: &[A], env: &[(&str, &str)]) -> Output {
    let name = file.display();
    let mut timeout = clean(Command::new("timeout"));
    timeout.arg(PATIENCE.as_secs().to_string()).arg(file).args(args).envs(env.iter().copied());
    let output = timeout.output().unwrap_or_else(|error| panic!("{name} does not start: {error}"));
    observe(|| {
        let args: Vec<_> = args.iter().map(|arg| arg.as_ref().to_string_lossy()).collect();
        format!("{name} {}: {}\n{}{}", args.join(" "), output.status, excerpt(&output.stderr), excerpt(&output.stdout))
    });
    output
}

/// Runs any command to its end, and returns its standard output and then its standard error.
///
/// # Errors
/// If the command fails: its status and output.
///
/// # Panics
/// If the command cannot be started.
pub fn attempt(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(format!("{command:?} failed: {}\n{text}", output.status)) }
}

/// The same for a command that must succeed.
///
/// # Panics
/// If it does not.
#[track_caller]
pub fn succeed(command: &mut Command) -> String {
    match attempt(command) {
        Ok(text) => text,
        Err(error) => panic!("{error}"),
    }
}

/// A command that runs a program of this workspace without settings from the environment. The kernel kills the
/// program when the thread that spawned it ends, whatever the reason.
pub(crate) fn tied_program(program: &Path) -> Command {
    clean(tied_command(program))
}

/// The same for any program, with the environment of the test.
pub(crate) fn tied_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    command
}

/// Removes settings of the test's environment.
fn clean(mut command: Command) -> Command {
    for (key, _) in std::env::vars_os() {
        if key.to_string_lossy().starts_with("URSULA_") {
            command.env_remove(key);
        }
    }
    command.env("NO_COLOR", "1").env("RUST_LOG", "info,openraft=warn").stdin(Stdio::null());
    command
}

impl Process {
    /// Starts a program of this workspace with these arguments and variables. Removes settings of the test's
    /// environment.
    ///
    /// # Panics
    /// If the program cannot be started.
    pub fn start<A: AsRef<OsStr>>(name: &str, args: &[A], env: &[(&str, &str)]) -> Process {
        let mut command = clean(Command::new(program(name)));
        command.args(args).envs(env.iter().copied());
        Process::spawn(name, command)
    }

    /// Starts any command; messages call it `name`.
    ///
    /// # Panics
    /// If the command cannot be started.
    pub fn spawn(name: &str, mut command: Command) -> Process {
        command.stdin(Stdio::null());
        Process::open(name, command).0
    }

    /// The same for a command that reads from the returned pipe.
    ///
    /// # Panics
    /// If the command cannot be started.
    pub fn spawn_with_input(name: &str, mut command: Command) -> (Process, ChildStdin) {
        command.stdin(Stdio::piped());
        let (process, input) = Process::open(name, command);
        (process, input.expect("piped"))
    }

    fn open(name: &str, mut command: Command) -> (Process, Option<ChildStdin>) {
        let output = Arc::new(Mutex::new(Vec::new()));
        let pipes = [(); 2].map(|()| Pipe::collect(output.clone()));
        let [stdout, stderr] = pipes.each_ref().map(|pipe| pipe.writer.try_clone().expect("a file descriptor"));
        command.stdout(stdout).stderr(stderr);
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{name} does not start: {error}"));
        let (pid, input) = (Pid::from_child(&child), child.stdin.take());
        (
            Process { name: name.to_owned(), pid, child: Mutex::new(child), output, pipes: Mutex::new(pipes.into()) },
            input,
        )
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.child().id()
    }

    /// Its output so far, from standard output and standard error.
    pub fn output(&self) -> String {
        self.lines().join("\n")
    }

    /// Waits for a line of output that contains `marker`, and returns the line.
    ///
    /// # Panics
    /// If the process exits before, or the line does not appear in time.
    pub fn line_with(&self, marker: &str) -> String {
        eventually(&format!("{marker:?} in the output of {}", self.name), || {
            let ended = self.try_wait();
            let found = self.lines().iter().find(|line| line.contains(marker)).cloned();
            if let (None, Some(status)) = (&found, ended) {
                panic!("{} ended with {status} before it printed {marker:?}:\n{}", self.name, self.output());
            }
            found
        })
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&self) {
        self.signal(Signal::KILL);
        self.wait();
    }

    /// Sends SIGKILL without waiting for the exit.
    pub fn kill_soon(&self) {
        self.signal(Signal::KILL);
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends SIGINT, as Ctrl-C does.
    pub fn interrupt(&self) {
        self.signal(Signal::INT);
    }

    /// Sends SIGSTOP and waits until all threads have stopped. Connections stay open.
    ///
    /// # Panics
    /// If the process has exited.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        waitid(WaitId::Pid(self.pid), WaitIdOptions::STOPPED).expect("a stopped child");
    }

    /// Sends SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Its exit status, if it has exited. Its output is complete then.
    pub fn try_wait(&self) -> Option<ExitStatus> {
        let status = self.child().try_wait().expect("a child can be waited for")?;
        self.pipes.lock().unwrap_or_else(PoisonError::into_inner).drain(..).for_each(Pipe::finish);
        Some(status)
    }

    /// Waits for its exit.
    ///
    /// # Panics
    /// If it does not exit in time.
    pub fn wait(&self) -> ExitStatus {
        eventually(&format!("the end of {}", self.name), || self.try_wait())
    }

    fn signal(&self, signal: Signal) {
        // Holds the lock: the id cannot be reused before the exit status was collected.
        let mut child = self.child();
        if child.try_wait().expect("a child can be waited for").is_none() {
            kill_process(self.pid, signal).expect("a child takes signals");
        }
    }

    fn child(&self) -> MutexGuard<'_, Child> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lines(&self) -> MutexGuard<'_, Vec<String>> {
        self.output.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        // Not `wait`, which may panic. A killed process exits.
        let _ = self.child().wait();
        if thread::panicking() {
            self.try_wait();
            eprintln!("--- output of {} ---\n{}\n---", self.name, self.output());
        }
    }
}

/// A pipe whose lines a thread collects.
#[derive(Debug)]
struct Pipe {
    writer: PipeWriter,
    /// Reports that the thread has reached [`END_MARK`].
    finished: Receiver<()>,
}

impl Pipe {
    #[expect(clippy::disallowed_methods, reason = "reads the output while the test runs")]
    fn collect(output: Arc<Mutex<Vec<String>>>) -> Pipe {
        let (reader, writer) = io::pipe().expect("a pipe");
        let (finish, finished) = mpsc::sync_channel(1);
        let read = move || {
            for line in BufReader::new(reader).split(b'\n').map_while(Result::ok) {
                let line = String::from_utf8_lossy(&line);
                let last = line.strip_suffix(END_MARK);
                let mut output = output.lock().unwrap_or_else(PoisonError::into_inner);
                if output.len() == LINES_MAX {
                    output.drain(..LINES_MAX / 2);
                }
                if last != Some("") {
                    output.push(last.unwrap_or(&line).to_owned());
                }
                if last.is_some() {
                    let _ = finish.send(());
                }
            }
        };
        thread::Builder::new().name("output".to_owned()).spawn(read).expect("a thread for output");
        Pipe { writer, finished }
    }

    /// Waits until all that was written is collected.
    fn finish(mut self) {
        // Neither fails while the thread runs.
        let _ = self.writer.write_all(format!("{END_MARK}\n").as_bytes());
        let _ = self.finished.recv();
    }
}
