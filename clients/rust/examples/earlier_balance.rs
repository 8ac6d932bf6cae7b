//! An example of an earlier README. It must keep working without a change.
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
    let writer = account.writer("shop");
    for amount in [100, -30, -80, 50] {
        writer.append(&Payment { amount }).await?;
    }
    writer.flush().await?;

    let balance = account.state(0, |sum: &mut i64, payment: Payment| *sum += payment.amount);
    println!("now: {}", balance.now().await?);
    if let Some(event) = balance.first(|sum| *sum < 0).await? {
        println!("overdrawn by {}", event.json::<Payment>()?.amount);
        println!("before: {}, after: {}", balance.at(&event.offset).await?, balance.at(&event.next).await?);
    }
    Ok(())
}
