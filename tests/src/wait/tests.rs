//! The message of a failed wait.

use super::*;
use crate::{Server, run};

#[test]
fn returns_the_first_value() {
    let mut attempts = 0..;
    assert_eq!(eventually("a third attempt", || attempts.next().filter(|attempt| *attempt == 2)), 2);
    assert_eq!(eventually("a number", || "7".parse::<u8>()), 7);
}

#[test]
fn reports_the_last_error_and_the_last_observations() {
    let failed = within(Duration::ZERO, || {
        (0..=OBSERVATIONS_MAX).for_each(|number| observe(|| format!("observation {number}")));
        eventually("an inner wait", || {
            observe(|| "not of the outer wait".to_owned());
            Some(())
        });
        Err::<(), _>("not yet")
    });
    let seen: String = (1..=OBSERVATIONS_MAX).map(|number| format!("\nlast seen: observation {number}")).collect();
    assert_eq!(failed, Err(format!("\nlast error: not yet{seen}")));
}

#[test]
fn reports_responses_metrics_and_commands() {
    let server = Server::dev();
    let failed = within(Duration::ZERO, || {
        server.request("GET", "/v1/stream/missing", &[], "");
        server.gateway_metrics().value("ursula_gateway_tail_readers");
        run("ursula", &["no-such-command"], &[]);
        None::<()>
    });
    let message = failed.expect_err("no attempt succeeds");
    for part in [
        "/v1/stream/missing: 404 {\"error\":{\"code\":\"stream_not_found\"",
        "ursula_gateway_tail_readers is 0",
        "ursula no-such-command: exit status: 2\nerror: ",
    ] {
        assert!(message.contains(part), "{part} is not in: {message}");
    }
}
