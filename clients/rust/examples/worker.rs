//! The worker of the README and of `docs/guides/subscriptions.md`.
#![expect(clippy::print_stdout, reason = "an example")]

use serde_json::Value;
use ursula_client::{Client, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let url = std::env::args().nth(1).unwrap_or_else(|| "http://127.0.0.1:4437".to_owned());
    let mail = Client::new(&url)?.subscription("mail").retry();
    mail.work(|event| async move {
        println!("{} {}", event.stream, event.json::<Value>()?["to"]);
        Ok(())
    })
    .await
}
