//! A channel to a scripted node that writes the frames of HTTP/2 itself.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::*;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const ACK: u8 = 1;

fn frame(kind: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, 0], &stream.to_be_bytes(), payload].concat()
}

/// Skips frames up to one of this kind that has these flags. Returns its stream.
async fn expect(socket: &mut TcpStream, kind: u8, flags: u8) -> u32 {
    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head).await.expect("an open connection");
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        socket.read_exact(&mut payload).await.expect("an open connection");

        assert_ne!(head[3], GOAWAY, "{}", String::from_utf8_lossy(&payload));
        if head[3] == kind && head[4] & flags == flags {
            return u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
        }
    }
}

#[tokio::test]
async fn late_responses_to_cancelled_calls_do_not_end_the_connection() {
    const CALLS: usize = 1200;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    // The scripted node answers no probes.
    let endpoint = endpoint(&listener.local_addr().expect("an address").to_string()).expect("an address");
    let channel = over(endpoint.keep_alive_timeout(Duration::from_secs(600)).connect_lazy());
    let mut calls: JoinSet<_> = (0..CALLS).map(|_| channel.clone().oneshot(Request::default())).collect();

    let (mut node, _) = listener.accept().await.expect("a connection");
    node.read_exact(&mut [0; 24]).await.expect("the preface");
    node.write_all(&frame(SETTINGS, 0, &[])).await.expect("an open connection");
    for _ in 0..CALLS {
        expect(&mut node, HEADERS, 0).await;
    }

    calls.abort_all();
    let mut late = Vec::new();
    for _ in 0..CALLS {
        late.extend(frame(DATA, expect(&mut node, RST_STREAM, 0).await, b"page"));
    }
    late.extend(frame(PING, 0, &[0; 8]));
    node.write_all(&late).await.expect("an open connection");
    expect(&mut node, PING, ACK).await;
}
