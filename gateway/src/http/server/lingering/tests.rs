//! Responses that are sent before the request is complete.

use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use super::*;

const ANSWER: &[u8] = b"no more";

/// A client, and the server's end of its connection.
async fn connection(linger_pool: &LingerPool) -> (TcpStream, LingeringSocket<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
    (client.expect("a connection"), LingeringSocket::new(accepted.expect("a connection").0, linger_pool.clone()))
}

async fn refuse(mut server: LingeringSocket<TcpStream>) {
    server.write_all(ANSWER).await.expect("it is sent");
    server.shutdown().await.expect("the write side is closed");
}

#[tokio::test]
async fn a_client_that_is_still_sending_gets_the_response() {
    let linger_pool = LingerPool::new(Gauge::noop());
    let (mut client, mut server) = connection(&linger_pool).await;
    client.write_u8(7).await.expect("it is sent");
    assert_eq!(server.read_u8().await.expect("it comes"), 7);
    refuse(server).await;
    let more = vec![7; 32 << 20];
    client.write_all(&more).await.expect("all of it is taken");
    let mut answer = Vec::new();
    client.read_to_end(&mut answer).await.expect("the connection is not reset");
    assert_eq!(answer, ANSWER);
    drop(client);
    while linger_pool.places.available_permits() < Resources::of_process().side_sockets() {
        tokio::task::yield_now().await;
    }
}
