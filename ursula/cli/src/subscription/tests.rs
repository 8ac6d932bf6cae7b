//! Requests and texts of `ursula subscription`.

use clap::Parser;
use serde_json::{Value, json};

use super::{Changes, Settings, show};
use crate::advice::Advice;

#[derive(Debug, Parser)]
struct Command {
    #[command(flatten)]
    settings: Settings,
}

fn parsed(flags: &[&str]) -> Option<Value> {
    let flags = ["create"].iter().chain(flags);
    Command::try_parse_from(flags).ok().map(|command| command.settings.to_json())
}

fn about(found: &Value) -> String {
    show::about(found, &Advice::new("subscription replay"), usize::MAX)
}

#[test]
fn flags_become_fields() {
    let flags = ["--pattern", "orders/*", "--wake-stream", "wakes", "--lease", "5000"];
    let expected = json!({ "type": "pull-wake", "pattern": "orders/*", "wake_stream": "wakes", "lease_ttl_ms": 5000, "from": "ask" });
    assert_eq!(parsed(&flags), Some(expected));
    let flags = ["--stream", "a", "--stream", "b", "--webhook", "https://example.com/", "--description", "c"];
    let webhook = json!({ "url": "https://example.com/" });
    let expected = json!({ "type": "webhook", "streams": ["a", "b"], "webhook": webhook, "description": "c", "pending_only": true, "from": "ask" });
    assert_eq!(parsed(&flags), Some(expected));
    let flags = ["--pattern", "a", "--webhook", "u", "--all-streams", "--dead-letter", "dead", "--max-attempts", "3"];
    let flags = [&flags[..], &["--from", "now"]].concat();
    let dead = json!({ "stream": "dead", "max_attempts": 3 });
    let expected =
        json!({ "type": "webhook", "pattern": "a", "webhook": { "url": "u" }, "dead_letter": dead, "from": "now" });
    assert_eq!(parsed(&flags), Some(expected));
}

#[test]
fn the_secret_of_a_webhook_comes_from_a_file() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "Bearer madeup\n").expect("a secret");
    let with = |target, path| parsed(&["--pattern", "a", target, "u", "--authorization-file", path]);

    let path = file.path().to_str().expect("text");
    let webhook = with("--webhook", path).expect("valid flags")["webhook"].clone();
    assert_eq!(webhook, json!({ "url": "u", "authorization": "Bearer madeup" }));
    assert_eq!([with("--wake-stream", path), with("--webhook", "missing")], [None, None]);
}

#[test]
fn streams_and_one_target_are_needed() {
    let incomplete: [&[&str]; 4] = [
        &[],
        &["--pattern", "a"],
        &["--wake-stream", "a"],
        &["--pattern", "a", "--wake-stream", "b", "--webhook", "https://example.com/"],
    ];
    assert_eq!(incomplete.map(parsed), [const { None }; 4]);
}

#[test]
fn texts_stay_on_their_line() {
    let streams = json!([{ "path": "a", "link_type": "glob", "acked_offset": "0_1" }]);
    let found =
        json!({ "id": "mail", "type": "pull-wake", "status": "active", "description": "a\nb", "streams": streams });
    assert_eq!(show::line(&found), "mail  pull-wake  active  a b");
    let lines = ["id            mail", "type          pull-wake", "status        active", "description   a b"];
    assert_eq!(about(&found), [&lines[..], &["stream        a  0_1"]].concat().join("\n"));
}

#[test]
fn an_update_names_only_what_changes() {
    #[derive(Parser)]
    struct Update {
        #[command(flatten)]
        changes: Changes,
    }
    let patch = |flag: &str| Update::parse_from(["update", flag]).changes.to_json();
    assert_eq!(patch("--max-attempts=9"), json!({ "dead_letter": { "max_attempts": 9 } }));
    assert_eq!(patch("--no-dead-letter"), json!({ "dead_letter": null }));
    assert_eq!(patch("--clear-missed"), json!({ "missed": null }));
    assert_eq!(patch("--webhook=u"), json!({ "webhook": { "url": "u" } }));
    assert_eq!(patch("--no-authorization"), json!({ "webhook": { "authorization": null } }));
}

#[test]
fn a_deletion_warns_only_of_pending_work() {
    assert_eq!(show::dropped_work(&json!({ "backlog": { "streams": 0 } })), None);
    let warning = show::dropped_work(&json!({ "backlog": { "streams": 2 } })).expect("a warning");
    assert!(warning.starts_with("2 streams had pending work"), "{warning}");
}

#[test]
fn a_deletion_warns_before_the_backlog_is_counted() {
    assert_eq!(show::dropped_work(&json!({ "streams": [] })), None);

    for found in [json!({ "streams": [{ "path": "a" }] }), json!({ "streams": [], "has_backlog": true })] {
        let warning = show::dropped_work(&found).expect("a warning");
        assert!(warning.starts_with("some streams had pending work"), "{warning}");
    }
}

#[test]
fn failing_streams_come_before_the_list() {
    let found = json!({ "streams": [{ "path": "a" }, { "path": "b", "attempts": 2, "retry_at": 1 }] });
    assert_eq!(about(&found).lines().next(), Some("failing       b  attempts 2, next in 0 s"));
}

#[test]
fn long_lists_are_sorted_and_cut() {
    let streams = json!([{ "path": "c", "attempts": 1 }, { "path": "b", "attempts": 7 }, { "path": "a" }]);
    let shown = show::about(&json!({ "streams": streams }), &Advice::new("subscription replay"), 1);

    let lines = [
        "failing       b  attempts 7",
        "omitted       1 failing stream; --json or a pipe gets all",
        "stream        a",
        "omitted       2 streams; --json or a pipe gets all",
    ];
    assert_eq!(shown, lines.join("\n"));
}

#[test]
fn reasons_are_shown_and_cannot_control_the_terminal() {
    let stream = json!({ "path": "a", "attempts": 2, "reason": "no\n\u{1b}[2J\u{9b}\u{202e}relay" });
    let found = json!({ "retry_reason": "refused", "streams": [stream] });

    let lines = [
        "retry_reason  refused",
        "failing       a  attempts 2",
        r"reason        no  [2J \u202erelay",
        "stream        a",
    ];
    assert_eq!(about(&found), lines.join("\n"));
}

#[test]
fn dead_letters_are_counted_or_called_unknown() {
    let shown = |id: &str, dead_letters: Value| {
        let found = json!({ "id": id, "dead_letter": { "stream": "dead" }, "dead_letters": dead_letters });
        let replay = Advice::new("subscription replay").operand(id).flag("--bucket", "acme");
        show::about(&found, &replay, usize::MAX).lines().skip(2).collect::<Vec<_>>().join("\n")
    };

    let many = json!({ "count": 17, "is_partial": true, "last": { "stream": "mail/q", "reason": "refused" } });
    let lines = [
        "dead_letters  at least 17",
        "last_dead     mail/q",
        "reason        refused",
        "replay_with   ursula subscription replay mail --bucket acme",
    ];
    assert_eq!(shown("mail", many), lines.join("\n"));
    assert!(shown("-a's $(b)", json!({ "count": 1 })).ends_with(r"replay --bucket acme -- '-a'\''s $(b)'"));

    assert_eq!(shown("mail", json!({ "count": 0 })), "dead_letters  0");
    for unknown in [Value::Null, json!({ "count": 0, "is_partial": true })] {
        assert!(shown("mail", unknown).starts_with("dead_letters  unknown: "));
    }
}
