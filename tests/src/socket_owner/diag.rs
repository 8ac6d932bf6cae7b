//! Asks Linux about one socket: see sock_diag(7). `/proc/net/tcp` would print all sockets for each question.

use std::fs::File;
use std::io::{Read, Write};
use std::net::SocketAddr;

use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink, socket_with};

// Constants of the kernel.
const AF_INET: u8 = 2;
const IPPROTO_TCP: u8 = 6;
const NLM_F_REQUEST: u16 = 1;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// The size of `nlmsghdr`, and the position of `idiag_inode` in a response.
const HEADER_BYTES: usize = 16;
const INODE_AT: usize = HEADER_BYTES + 68;

/// The inode of the socket with these addresses.
pub(super) fn inode(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let (SocketAddr::V4(local), SocketAddr::V4(remote)) = (local, remote) else { return None };
    let ports = [local.port().to_be_bytes(), remote.port().to_be_bytes()].concat();
    // Each address has room for IPv6. The interface is 0, for any.
    let id = [&ports[..], &local.ip().octets(), &[0; 12], &remote.ip().octets(), &[0; 12], &[0; 4]].concat();
    let (any_state, no_cookie) = ([0xff; 4], [0xff; 8]);
    let body = [&[AF_INET, IPPROTO_TCP, 0, 0][..], &any_state, &id, &no_cookie].concat();
    let length = (HEADER_BYTES + body.len()) as u32;
    let (kind, flags) = (SOCK_DIAG_BY_FAMILY.to_ne_bytes(), NLM_F_REQUEST.to_ne_bytes());
    let request = [&length.to_ne_bytes()[..], &kind, &flags, &[0; 8], &body].concat();

    let kernel = socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG));
    let mut kernel = File::from(kernel.expect("a socket for sock_diag"));
    let mut response = [0; 1024];
    kernel.write_all(&request).and_then(|()| kernel.read(&mut response)).expect("a response of the kernel");
    // Without such a connection the response is an error, or describes a listener.
    let is_found = response[4..6] == kind && response[HEADER_BYTES + 4..].starts_with(&ports);
    response[INODE_AT..].first_chunk().filter(|_| is_found).map(|inode| u32::from_ne_bytes(*inode))
}
