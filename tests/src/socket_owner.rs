//! Finds the process at the other end of a local connection. A proxy can identify its sources this way without support in the
//! programs.

#[cfg(target_os = "linux")]
mod diag;

use std::fs;
use std::net::TcpStream;

#[cfg(target_os = "linux")]
use diag::inode;

/// The process among `pids` that opened the connection behind `stream`; `None` if it is none of them, or has closed
/// the connection.
pub fn owner(stream: &TcpStream, pids: &[u32]) -> Option<u32> {
    let (peer, here) = (stream.peer_addr().ok()?, stream.local_addr().ok()?);
    let socket = format!("socket:[{}]", inode(peer, here)?);
    pids.iter().copied().find(|pid| holds(*pid, &socket))
}

/// The tests run only on Linux, but the workspace compiles elsewhere.
#[cfg(not(target_os = "linux"))]
fn inode(_local: std::net::SocketAddr, _remote: std::net::SocketAddr) -> Option<u32> {
    None
}

fn holds(pid: u32, socket: &str) -> bool {
    let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    files.flatten().any(|file| fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == socket))
}

#[cfg(test)]
mod tests;
