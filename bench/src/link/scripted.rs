//! A scripted server on loopback, for the tests of Redis and NATS.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Starts a server with one script for each connection, and returns its address. Each step waits until the client has
/// sent the first text, and answers with the second. A connection closes after its last step.
pub(crate) async fn scripted(scripts: &[&[(&str, &str)]]) -> String {
    let own = |(awaited, answer): &(&str, &str)| ((*awaited).to_owned(), (*answer).to_owned());
    let scripts: Vec<Vec<_>> = scripts.iter().map(|script| script.iter().map(own).collect()).collect();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("a bound socket").to_string();
    tokio::spawn(async move {
        for script in scripts {
            let (mut socket, _) = listener.accept().await.expect("a connection");
            for (awaited, answer) in script {
                let mut received = Vec::new();
                while !received.ends_with(awaited.as_bytes()) {
                    received.push(socket.read_u8().await.expect("the awaited text"));
                }
                socket.write_all(answer.as_bytes()).await.expect("an open connection");
            }
            socket.shutdown().await.expect("an open connection");
            let _ = socket.read_to_end(&mut Vec::new()).await;
        }
    });
    address
}
