//! The frame of every server program: settings, listeners, signals, and the message on the terminal when it fails.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use tokio::net::{TcpListener, TcpSocket};
use tokio::signal::unix::{SignalKind, signal};

use crate::config::{self, ConfigError, Settings};
use crate::resources::Resources;

/// Connections that wait to be accepted. With the usual 128, a crowd of clients makes the system drop the packets of all
/// others, which then try again only after seconds.
const BACKLOG: u32 = 4096;

/// Below these limits of memory, freed memory returns to the system after so many milliseconds.
const PURGE_DELAYS: [(usize, std::ffi::c_long); 2] = [(1 << 30, 0), (2 << 30, 25)];

/// Why a program exits early. Its text is printed on the terminal.
pub type Failure = Box<dyn Error>;

/// Flags about the settings themselves.
#[derive(Debug, Default, clap::Args)]
pub struct ConfigFlags {
    /// Read settings from this TOML file.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Check the settings and the files that they name, and exit.
    #[arg(long)]
    check: bool,
    /// Print the settings that result from the file, the environment and the flags, and exit.
    #[arg(long)]
    print_config: bool,
}

impl ConfigFlags {
    /// Loads the settings with `load`; `None` if the flags ask only to check or print them.
    ///
    /// # Errors
    /// Those of `load`.
    #[expect(clippy::print_stdout, clippy::print_stderr, reason = "the settings are what was asked for")]
    fn settings<S: Settings>(
        &self,
        load: impl Fn(Option<&Path>) -> Result<S, ConfigError>,
    ) -> Result<Option<S>, ConfigError> {
        let mut settings = load(self.config.as_deref())?;
        if let Some(bytes) = settings.memory_bytes() {
            Resources::limit_memory(bytes).map_err(ConfigError::Rule)?;
            // The defaults of the budgets have changed.
            settings = load(self.config.as_deref())?;
        }

        if self.print_config {
            print!("{}", config::to_toml(&settings));
        }
        if !self.check && !self.print_config {
            settings.check_risks().map_err(ConfigError::Rule)?;
            return Ok(Some(settings));
        }

        // Settings are often printed on a machine that does not have the secrets.
        match settings.check_files().and_then(|()| settings.check_risks()) {
            Err(why) if self.check => return Err(ConfigError::Rule(why)),
            Err(why) => eprintln!("warning: {why}"),
            Ok(()) => {}
        }

        // A server logs them itself.
        for warning in settings.warnings() {
            eprintln!("warning: {warning}");
        }
        Ok(None)
    }

    /// Loads the settings with `load` and runs the server, unless the flags ask only to check or print the settings.
    ///
    /// # Errors
    /// Those of `load` and of the server.
    pub fn serve<S: Settings, W: Future<Output = Result<(), Failure>>>(
        &self,
        load: impl Fn(Option<&Path>) -> Result<S, ConfigError>,
        serve: impl FnOnce(S) -> W,
    ) -> Result<(), Failure> {
        match self.settings(load)? {
            Some(settings) => {
                return_freed_memory_soon();
                block_on(serve(settings))
            }
            None => Ok(()),
        }
    }
}

/// Runs a server program. An error is printed even if logging has not started yet.
#[expect(clippy::print_stderr, reason = "this is for the person at the terminal, whatever is logged")]
pub fn run(work: impl FnOnce() -> Result<(), Failure>) -> ExitCode {
    use_small_pages();
    match work() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Disables transparent huge pages, which would increase resident memory by a third. Systems without them refuse, which is fine.
fn use_small_pages() {
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// The allocator keeps freed memory for a second. Under large appends that is as much again as the budgets allow, which a
/// small process does not have. A larger one keeps the default, because fresh pages cost time.
#[expect(unsafe_code, reason = "there is no safe way to the options of the allocator")]
fn return_freed_memory_soon() {
    let memory_bytes = Resources::of_process().memory_bytes();
    let Some((_, delay_ms)) = PURGE_DELAYS.into_iter().find(|(limit, _)| memory_bytes < *limit) else { return };

    // An arena stays mapped, and `ulimit -d` and `ulimit -v` count mapped memory. So the first arena is the only one.
    for (option, value) in
        [(libmimalloc_sys::mi_option_purge_delay, delay_ms), (libmimalloc_sys::mi_option_arena_reserve, 0)]
    {
        // SAFETY: the call sets a number, before the server has started a thread.
        unsafe { libmimalloc_sys::mi_option_set_default(option, value) };
    }
}

/// Runs `server` on a multi-threaded runtime.
///
/// # Errors
/// Those of `server`, or if no threads can be started.
pub fn block_on(server: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    crate::task::runtime(&mut tokio::runtime::Builder::new_multi_thread())?.block_on(server)
}

/// Listens on the address of a setting.
///
/// # Errors
/// A sentence with the address, the setting and what to do.
pub async fn listen(setting: &str, address: SocketAddr) -> Result<TcpListener, String> {
    let hint = format!("choose another address for `{setting}`, or stop the process that uses this one");
    bind(address).map_err(|error| format!("cannot listen on {address}: {error}; {hint}"))
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Returns a future that completes at SIGTERM or SIGINT. From this call on, these signals no longer end the process.
///
/// # Errors
/// If the signal handlers cannot be installed.
pub fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    Ok(async move {
        tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
    })
}
