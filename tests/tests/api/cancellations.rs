//! Requests of HTTP/2 that are cancelled before a server has accepted them.

use std::io::{Read, Write};
use std::net::TcpStream;

use ursula_tests::{PATIENCE, Process, Server};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const END_OF_REQUEST: u8 = 5;
const CANCEL: [u8; 4] = [0, 0, 0, 8];
/// `GET http://x/` in HPACK.
const GET: [u8; 6] = [0x82, 0x86, 0x84, 0x01, 0x01, b'x'];

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Whether a connection still answers after so many requests were cancelled while its process was paused.
fn survives(process: &Process, address: &str, requests: u32) -> bool {
    let mut sent = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
    for stream in (0..requests).map(|index| 2 * index + 1) {
        sent.extend(frame(HEADERS, END_OF_REQUEST, stream, &GET));
        sent.extend(frame(RST_STREAM, 0, stream, &CANCEL));
    }
    sent.extend(frame(PING, 0, 0, &[0; 8]));

    let mut socket = TcpStream::connect(address).expect("a connection");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    process.pause();
    socket.write_all(&sent).expect("room in the socket");
    process.resume();

    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head).expect("a frame");
        match head[3] {
            PING => return true,
            GOAWAY => return false,
            _ => {}
        }
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        socket.read_exact(&mut vec![0; length as usize]).expect("a payload");
    }
}

#[test]
fn a_node_keeps_a_connection_that_cancels_many_calls() {
    let server = Server::tiers();
    assert!(survives(server.node(), server.node_address.as_deref().expect("a node"), 1100));
}

#[test]
fn a_proxy_may_cancel_all_its_requests_but_a_rapid_reset_ends_the_connection() {
    let server = Server::dev();
    let address = server.base_url.trim_start_matches("http://");
    assert!(survives(server.gateway(), address, 1000));
    assert!(!survives(server.gateway(), address, 1100));
}
