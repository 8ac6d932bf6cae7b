//! Tells a caller that TLS is required, in plain HTTP/2, which it understands: the error INADEQUATE_SECURITY. Without that it
//! would only see a closed connection.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Time for the caller to send its request, and to close the connection after the answer.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Length of the text that begins a connection, and of the head of a frame.
const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
/// The type of the frame that begins a request.
const HEADERS: u8 = 1;
/// For callers whose error messages include it.
const TEXT: &[u8] = b"this storage node accepts only TLS: see the setting cluster_tls";

/// Answers the first request of a connection, and ends the connection.
pub(super) async fn tell(mut socket: TcpStream) {
    let answer = async {
        wait_for_request(&mut socket).await?;
        socket.write_all(&answer()).await?;
        socket.shutdown().await?;
        // If bytes of the caller were left unread, the system would reset the connection, and the answer could be lost.
        copy(&mut socket, &mut sink()).await
    };
    // The caller may have left, or is slow.
    drop(timeout(TIMEOUT, answer).await);
}

/// Reads up to the head of the first request. An earlier answer would not become the error of the request.
async fn wait_for_request(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    socket.read_exact(&mut [0; PREFACE_BYTES]).await?;
    loop {
        let mut head = [0; HEAD_BYTES];
        socket.read_exact(&mut head).await?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        copy(&mut socket.take(length.into()), &mut sink()).await?;
        if head[3] == HEADERS {
            return Ok(());
        }
    }
}

/// An empty SETTINGS frame, and GOAWAY: no request was processed, the error 12, and the text.
fn answer() -> Vec<u8> {
    let settings: [u8; HEAD_BYTES] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let length = 8 + TEXT.len() as u8;
    let go_away: [u8; HEAD_BYTES + 8] = [0, 0, length, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 12];
    [&settings[..], &go_away, TEXT].concat()
}
