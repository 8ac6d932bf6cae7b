//! Finds the last events, the latest runs, one kind of event, and the run with an error.
#![expect(clippy::print_stdout, reason = "an example")]

use serde_json::{Value, json};
use ursula_client::{Client, Error, Filter, List, Position, Search};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let url = std::env::args().nth(1).unwrap_or_else(|| "http://127.0.0.1:4437".to_owned());
    let client = Client::new(&url)?;
    let run = client.stream("runs/7");
    run.delete().await?; // of an earlier run
    run.append_many([json!({ "tool": "search" }), json!({ "text": "Hm" }), json!({ "error": "Timeout" })]).await?;
    run.update_attributes(&json!({ "status": "failed" })).await?;

    for event in run.last(2).await? {
        println!("last: {}", event.json::<Value>()?);
    }
    for stream in client.streams(List::prefix("runs/").recent().limit(10)).into_vec().await? {
        println!("latest: {} {}", stream.name, stream.attributes.text());
    }
    for event in run.read(Position::Start).matching(Filter::default().condition("/tool")).into_vec().await? {
        println!("tool call: {}", event.json::<Value>()?);
    }
    let timeout = Filter::default().contains("timeout").ignore_case(true);
    for event in client.search(Search::new("runs/", timeout).last(1)).into_vec().await? {
        println!("timeout in: {}", event.stream);
    }
    Ok(())
}
