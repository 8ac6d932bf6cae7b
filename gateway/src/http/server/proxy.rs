//! The PROXY protocol, versions 1 and 2: a header with the client address that a load balancer sends at the start of
//! a connection. <https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt>

use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::time::Duration;

use ppp::{HeaderResult, PartialResult, v1, v2};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The longest header. Headers of version 2 may carry more than addresses.
const HEADER_BYTES_MAX: usize = 4096;
/// Pause before an incomplete header is checked again. Senders send it in one piece.
const LOOK_PAUSE: Duration = Duration::from_millis(1);

/// How headers of both versions begin. No HTTP request begins like this.
const SIGNATURES: [&[u8]; 2] = [b"PROXY ", b"\r\n\r\n\0\r\nQUIT\n"];

/// Removes a header from the start of a connection, if there is one, and ignores its content.
///
/// # Errors
/// If nothing arrives within `time`, or the header is invalid.
pub(super) async fn skip(socket: &mut TcpStream, time: Duration) -> io::Result<()> {
    if timeout(time, is_there(socket)).await.map_err(|_| io::Error::from(ErrorKind::TimedOut))?? {
        take(socket, time).await?;
    }
    Ok(())
}

async fn is_there(socket: &TcpStream) -> io::Result<bool> {
    let mut bytes = [0; 12];
    loop {
        let there = socket.peek(&mut bytes).await?;
        let begins = |signature: &&&[u8]| signature.iter().zip(&bytes[..there]).all(|(one, other)| one == other);
        match SIGNATURES.iter().find(begins) {
            Some(signature) if there > 0 && there < signature.len() => sleep(LOOK_PAUSE).await,
            found => return Ok(there > 0 && found.is_some()),
        }
    }
}

/// Reads the header at the start of a connection. `None` if the proxy opened the connection for itself.
///
/// # Errors
/// If there is no header, or it is invalid or does not arrive within `time`.
pub(super) async fn take(socket: &mut TcpStream, time: Duration) -> io::Result<Option<IpAddr>> {
    timeout(time, take_whole(socket)).await.map_err(|_| io::Error::from(ErrorKind::TimedOut))?
}

async fn take_whole(socket: &mut TcpStream) -> io::Result<Option<IpAddr>> {
    let mut bytes = vec![0; HEADER_BYTES_MAX];
    let mut seen = 0;
    loop {
        let there = socket.peek(&mut bytes).await?;
        if there == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if there == seen {
            sleep(LOOK_PAUSE).await;
            continue;
        }
        seen = there;
        let header = HeaderResult::parse(&bytes[..there]);
        if header.is_incomplete() && there < HEADER_BYTES_MAX {
            continue;
        }
        let (len, source) = understood(header)?;
        socket.read_exact(&mut bytes[..len]).await?;
        return Ok(source);
    }
}

/// The length of a header, and the client address in it.
fn understood(header: HeaderResult<'_>) -> io::Result<(usize, Option<IpAddr>)> {
    let invalid = |error: &dyn std::fmt::Display| io::Error::new(ErrorKind::InvalidData, error.to_string());
    match header {
        HeaderResult::V1(header) => {
            let header = header.map_err(|error| invalid(&error))?;
            let source = match header.addresses {
                v1::Addresses::Tcp4(addresses) => Some(addresses.source_address.into()),
                v1::Addresses::Tcp6(addresses) => Some(addresses.source_address.into()),
                v1::Addresses::Unknown => None,
            };
            Ok((header.header.len(), source))
        }
        HeaderResult::V2(header) => {
            let header = header.map_err(|error| invalid(&error))?;
            let source = match header.addresses {
                v2::Addresses::IPv4(addresses) => Some(addresses.source_address.into()),
                v2::Addresses::IPv6(addresses) => Some(addresses.source_address.into()),
                v2::Addresses::Unix(_) | v2::Addresses::Unspecified => None,
            };
            Ok((header.len(), source.filter(|_| header.command == v2::Command::Proxy)))
        }
    }
}

#[cfg(test)]
mod tests;
