//! Garage: an independent S3 server for production use. `just garage` installs it.

use std::net::{TcpListener, TcpStream};
use std::path::Path;

use tempfile::TempDir;

use crate::process::tied_command;
use crate::{Process, eventually, program};

/// A running server with an empty bucket.
#[derive(Debug)]
pub struct Garage {
    endpoint: String,
    // Dropped before its files.
    _process: Process,
    _folder: TempDir,
}

impl Garage {
    /// The existing bucket.
    pub const BUCKET: &str = "bucket";
    /// Its region.
    pub const REGION: &str = "garage";
    /// Access key and secret key.
    pub const CREDENTIALS: [&str; 2] =
        ["GK0123456789abcdef01234567", "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"];

    /// Starts a server, which ends with the calling thread: do not call this in `spawn_blocking`, whose threads end
    /// when idle.
    ///
    /// # Panics
    /// If Garage is not installed, or does not start.
    pub fn start() -> Garage {
        let target = program("").parent().expect("the folder of all profiles").to_owned();
        let folder = tempfile::tempdir().expect("a folder");
        // Both ports are held at the same time, so that they differ. Garage cannot choose a port itself.
        let free = [0; 2].map(|port| TcpListener::bind(("127.0.0.1", port)).expect("a port"));
        let [api, rpc] = free.map(|free| free.local_addr().expect("an address"));
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("garage.sh");
        let mut command = tied_command(script);
        command.arg(target.join("garage/bin/garage")).arg(folder.path()).args([api.to_string(), rpc.to_string()]);
        let [key, secret] = Garage::CREDENTIALS;
        command.env("AWS_ACCESS_KEY_ID", key).env("AWS_SECRET_ACCESS_KEY", secret);
        let process = Process::spawn("garage (`just garage` installs it)", command);
        process.line_with("Creating default bucket");
        let endpoint = format!("http://{api}");
        eventually("garage to listen", || TcpStream::connect(api).map(drop));
        Garage { endpoint, _process: process, _folder: folder }
    }

    /// Its URL, as `http://HOST:PORT`.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }
}
