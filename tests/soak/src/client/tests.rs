//! The client against a slow server. Time is paused.

use tokio::io::{DuplexStream, duplex};
use tokio::time::sleep;

use super::*;

const DELAY: Duration = Duration::from_secs(2);

/// Answers each request late, with the status that is its path.
async fn serve(mut socket: DuplexStream) -> io::Result<()> {
    let mut request = [0; 1024];

    while socket.read(&mut request).await? > 0 {
        sleep(DELAY).await;

        let status = String::from_utf8_lossy(&request["GET /".len()..][..3]);
        socket.write_all(format!("HTTP/1.1 {status} Status\r\nContent-Length: 0\r\n\r\n").as_bytes()).await?;
    }

    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_late_response_to_an_abandoned_request_is_not_that_of_the_next() {
    let gateways = Gateways::new(Box::new(|_| {
        let (near, far) = duplex(1024);
        tokio::spawn(serve(far));

        Box::pin(async { Ok(Box::new(near) as Box<dyn Socket>) })
    }));
    gateways.set(vec![Some("gateway".to_owned())]);
    let mut client = Client::new(Arc::new(gateways), 0);

    let abandoned = timeout(DELAY / 2, client.request(&Request::new("GET", "/201"), 10 * DELAY)).await;
    assert!(abandoned.is_err());

    let response = client.request(&Request::new("GET", "/202"), 10 * DELAY).await.expect("a response");
    assert_eq!(response.status, 202);
}
