//! Gives an approval a time limit. Needs a server: `ursula dev` in another terminal.
#![expect(clippy::print_stdout, reason = "an example")]

use std::time::Duration;

use serde_json::{Value, json};
use ursula_client::{Client, Error, Position, Timer};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let url = std::env::args().nth(1).unwrap_or_else(|| "http://127.0.0.1:4437".to_owned());
    let run = Client::new(&url)?.stream("refunds/7");
    run.delete().await?; // of an earlier run
    run.append(&json!({ "type": "approval_needed" })).await?;

    let timeout = Timer::after(Duration::from_millis(200)).data(&json!({ "type": "timeout" })).close(true);
    run.set_timer("approval", timeout).await?; // an approval would call `cancel_timer`

    for event in run.follow(Position::Start).into_vec().await? {
        println!("{}", event.json::<Value>()?);
    }
    Ok(())
}
