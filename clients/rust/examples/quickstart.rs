//! Writes and follows a stream. Needs a server: `ursula dev` in another terminal.
#![expect(clippy::print_stdout, reason = "an example")]

use serde_json::{Value, json};
use ursula_client::{Client, Error, Position};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let url = std::env::args().nth(1).unwrap_or_else(|| "http://127.0.0.1:4437".to_owned());
    let run = Client::new(&url)?.stream("agent/run-7"); // created by the first append
    run.delete().await?; // of an earlier run, which has closed it

    let writer = run.writer("planner");
    for word in ["I", "see", "a", "bear"] {
        writer.append(&json!({ "text": word })).await?;
    }
    writer.finish_with(&json!({ "end": "done" })).await?; // an error if a message was not stored

    let mut events = run.follow(Position::Start); // also waits for later events, until the stream is closed
    while let Some(event) = events.next().await {
        println!("{}", event?.json::<Value>()?);
    }
    Ok(())
}
