//! When a gateway without answers to its pings is disconnected.

use super::*;

/// The time until the contact is lost, if other responses arrive for so long.
async fn lost_after(responses_for: Duration) -> Duration {
    let (contact, since) = (ContactWatch::new(), Instant::now());
    let responses = || since.elapsed().min(responses_for).as_millis() as u64;

    let mut changes = contact.subscribe();
    tokio::select! {
        () = contact.watch_silence(responses) => unreachable!(),
        _ = changes.wait_for(|contact| *contact == Contact::Lost) => since.elapsed(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_gets_other_responses_is_only_busy() {
    assert_eq!(lost_after(Duration::from_secs(30)).await, Duration::from_secs(31));
}

#[tokio::test(start_paused = true)]
async fn responses_that_were_on_their_way_delay_nothing() {
    assert_eq!(lost_after(Duration::from_millis(900)).await, SILENCE_MAX);
}
