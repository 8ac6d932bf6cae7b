//! Computes the state of a stream, now and earlier. Needs a server: `ursula dev` in another terminal.
#![expect(clippy::print_stdout, reason = "an example")]

use serde::{Deserialize, Serialize};
use ursula_client::{Client, Error};

#[derive(Serialize, Deserialize)]
struct Payment {
    amount: i64,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let url = std::env::args().nth(1).unwrap_or_else(|| "http://127.0.0.1:4437".to_owned());
    let account = Client::new(&url)?.stream("accounts/7");
    account.delete().await?; // of an earlier run
    account.append_many([100, -30, -80, 50].map(|amount| Payment { amount })).await?; // all or none

    let balance = account.state(0, |sum: &mut i64, payment: Payment| *sum += payment.amount);
    println!("now: {}", balance.now().await?);
    if let Some(event) = balance.first(|sum| *sum < 0).await? {
        println!("overdrawn by {}", event.json::<Payment>()?.amount);
        println!("before: {}, after: {}", balance.at(&event.offset).await?, balance.at(&event.next).await?);
    }
    Ok(())
}
