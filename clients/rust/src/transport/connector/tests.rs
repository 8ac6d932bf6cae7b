//! The order of addresses, in simulated time and without sockets.

use std::future::pending;

use tokio::time::Instant;

use super::*;

const SILENT: u16 = 1;
const REFUSES: u16 = 2;

fn address(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// The port that opens, and after which time.
async fn connect(connector: &Connector, ports: &[u16]) -> Option<(u16, Duration)> {
    let open = async |address: SocketAddr| match address.port() {
        SILENT => pending().await,
        REFUSES => Err(io::ErrorKind::ConnectionRefused.into()),
        port => Ok(port),
    };
    let begin = Instant::now();
    let port = connector.first_of(ports.iter().copied().map(address).collect(), open).await.ok()?;
    Some((port, begin.elapsed()))
}

#[tokio::test(start_paused = true)]
async fn passes_a_silent_address_and_remembers_the_one_that_works() {
    let connector = Connector::default();
    assert_eq!(connect(&connector, &[SILENT, REFUSES, 3, 4]).await, Some((3, STAGGER)));
    assert_eq!(connect(&connector, &[SILENT, 4, 3]).await, Some((3, Duration::ZERO)));
    assert_eq!(connect(&connector, &[REFUSES]).await, None);
    assert_eq!(connect(&connector, &[]).await, None);
}

#[tokio::test(start_paused = true)]
async fn failed_addresses_take_turns_until_one_answers() {
    let connector = Connector::default();
    for port in [3, 4, 5, 3] {
        assert_eq!(connect(&connector, &[3, 4, 5]).await, Some((port, Duration::ZERO)));
        connector.avoid(address(port));
    }
    connector.prefer(address(5));
    assert_eq!(connect(&connector, &[3, 4, 5]).await, Some((5, Duration::ZERO)));
}
