//! `ursula stream grep --context` prints what grep would, with few requests.

use super::finding::fill;
use super::*;

const JSON: (&str, &str) = ("Content-Type", "application/json");

/// Messages in JSON, of which those at some places match.
fn messages(count: usize, padding: usize, is_match: impl Fn(usize) -> bool) -> Vec<String> {
    let word = |place| if is_match(place) { "needle" } else { "hay" };

    (0..count).map(|place| format!("\"{} {place}{}\"", word(place), ".".repeat(padding))).collect()
}

/// The lines of grep for one file.
fn expected(messages: &[String], context: usize) -> Vec<&str> {
    let around = |place: usize| &messages[place.saturating_sub(context)..messages.len().min(place + context + 1)];
    let is_shown = |place: &usize| around(*place).iter().any(|message| message.contains("needle"));

    let (mut lines, mut next) = (Vec::new(), None);
    for place in (0..messages.len()).filter(is_shown) {
        lines.extend(next.is_some_and(|next| next != place).then_some("--"));
        lines.push(&*messages[place]);
        next = Some(place + 1);
    }
    lines
}

/// The lines of the command, without the stream and the time.
fn printed(server: &Server, flags: &[&str], context: usize) -> Vec<String> {
    let out = done(&server.base_url, &[&["grep", "needle", "-C", &context.to_string()], flags].concat());

    out.lines().map(|line| line.splitn(3, "  ").last().unwrap_or_default().to_owned()).collect()
}

#[test]
fn near_matches_share_a_request_for_their_context() {
    let server = Server::dev();
    let messages = messages(5000, 0, |place| place % 10 == 0);
    fill(&server, "a", &[JSON], &[format!("[{}]", messages.join(","))]);

    assert_eq!(printed(&server, &["--stream", "a"], 2), expected(&messages, 2));

    let requests = server.gateway_metrics().value("ursula_gateway_requests_total");
    assert!(requests < 50.0, "{requests} requests for 500 matches");
}

#[test]
#[ignore = "slow"]
fn the_context_is_the_same_at_any_distance() {
    let server = Server::dev();
    // Neighbours, gaps that the context fills or just misses, a long row of near matches, and distant ones.
    let is_match = |place| [0, 1, 3, 8, 14, 2500, 2999].contains(&place) || place < 2000 && place % 40 == 39;
    let messages = messages(3000, 200, is_match);
    fill(&server, "run/json", &[JSON], &[format!("[{}]", messages.join(","))]);
    fill(&server, "run/fork", &[JSON, ("Stream-Forked-From", "/v1/stream/run/json")], &[""; 0]);
    fill(
        &server,
        "text",
        &[("Content-Type", "text/plain")],
        &messages[..50].iter().map(|it| it.trim_matches('"')).collect::<Vec<_>>(),
    );

    for context in [1, 2, 25, 1000] {
        let one = expected(&messages, context);

        assert!(printed(&server, &["--stream", "run/json"], context) == one, "{context}");
        assert!(printed(&server, &["--prefix", "run/"], context) == [&one[..], &["--"], &one].concat(), "{context}");
        assert_eq!(printed(&server, &["--stream", "text"], context), expected(&messages[..50], context));
    }
}
