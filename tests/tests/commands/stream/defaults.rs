//! A command without further flags does its job, or fails.

use super::export::import;
use super::finding::fill;
use super::*;

const JSON: (&str, &str) = ("Content-Type", "application/json");

fn with_input(url: &str, args: &[&str], input: &str) -> (i32, String, String) {
    let mut shell = Shell::start(url, args);
    shell.type_in(input.as_bytes());
    shell.end()
}

#[test]
fn a_mistyped_flag_is_no_record() {
    let server = Server::dev();
    let url = &server.base_url;
    done(url, &["create", "log", "--content-type", "text/plain"]);

    fails(url, &["append", "log", "--line"], 2, &["--lines"]);
    done(url, &["append", "log", "--", "--text "]);
    done(url, &["append", "log", "-1.5"]);
    assert_eq!(with_input(url, &["append", "log", "-"], " input").0, 0);
    assert_eq!(done(url, &["read", "log"]), "--text -1.5 input");
}

#[test]
fn a_result_that_cannot_be_written_fails_its_command() {
    let server = Server::dev();
    fill(&server, "a", &[JSON], &["1"]);
    for args in [&["stream", "head", "a"][..], &["stream", "ls"], &["bucket", "ls"], &["completions", "bash"]] {
        let full_disk = std::fs::File::create("/dev/full").expect("a device");
        let mut command = Command::new(program("ursula"));
        command.args(args).env("URSULA_URL", &server.base_url).stdout(full_disk);

        let (code, _, err) = result(command.output().expect("it ends"));
        assert!(code == 1 && err.contains("standard output"), "{args:?}: {code} {err}");
    }
}

#[test]
fn an_array_on_one_line_is_a_message_only_on_request() {
    let server = Server::dev();
    let url = &server.base_url;
    done(url, &["create", "orders", "--content-type", "application/json"]);

    let (code, _, err) = with_input(url, &["append", "orders", "--lines"], "[1,2]\n");
    assert!(code == 1 && err.contains("omit --lines") && err.contains("--keep-arrays"), "{err}");
    assert_eq!(with_input(url, &["append", "orders", "--lines", "--keep-arrays"], "[3,4]\n").0, 0);
    assert_eq!(done(url, &["read", "orders"]), "[3,4]\n");
}

#[test]
fn an_import_refuses_an_endless_input_before_its_end() {
    let server = Server::dev();
    let first_line = done(&server.base_url, &["export"]).lines().next().expect("a line").to_owned() + "\n";
    for (begin, repeated, why) in
        [("", "y\n", "line 1: "), (&first_line, "y\n", "line 2: "), ("", "        \n", "empty lines")]
    {
        let mut shell = Shell::start(&server.base_url, &["import"]);
        shell.type_in(begin.as_bytes());
        let input = shell.child.stdin.as_mut().expect("a pipe");
        let is_refused = input.write_all(repeated.repeat(4 * LONG_BYTES / repeated.len()).as_bytes()).is_err();

        let (code, _, err) = shell.end();
        assert!(is_refused && code == 1 && err.contains(why), "{is_refused} {err}");
    }
}

#[test]
#[ignore = "slow"]
fn streams_expire_although_they_are_exported_and_searched() {
    let server = Server::dev();
    let url = &server.base_url;
    assert_eq!(server.request("PUT", "/default/__ds/folds/count?opt-in=true", &[], "count").status, 201);
    let ttl = ("Stream-TTL", "4");
    let ends = fill(&server, "folded", &[JSON, ttl, ("Stream-Fold", "count")], &["1", "2"]);
    done(url, &["trim", "folded", "--before", &ends[0]]);
    let fork = [("Stream-Forked-From", "/v1/stream/folded"), ("Stream-Fold", "count"), ttl];
    assert_eq!(server.request("PUT", "/v1/stream/fork", &fork, "").status, 201);
    let ends = fill(&server, "plain", &[JSON, ttl], &["1"]);
    assert_eq!(server.request("PUT", &format!("/v1/stream/plain/snapshot/{}", ends[0]), &[JSON], "1").status, 201);

    eventually("the expiry of all streams", || {
        // Each command fails if a stream expires while it is read.
        for args in [&["export"][..], &["grep", "1", "-C", "1"], &["grep", "1", "--stream", "plain"]] {
            stream(url, args);
        }
        done(url, &["ls"]).is_empty().then_some(())
    });
}

#[test]
fn a_follower_gets_only_the_events_of_an_import() {
    let server = Server::dev();
    let url = &server.base_url;
    for number in 0..10 {
        let ends = fill(&server, &format!("old/{number}"), &[JSON], &["1", "2"]);
        done(url, &["trim", &format!("old/{number}"), "--before", &ends[0]]);
    }
    fill(&server, "new/first", &[JSON], &["2"]);

    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = ursula_client::Client::new(url).expect("a client");
        let mut events = client.follow(ursula_client::Follow::prefix("new/").from(ursula_client::Position::Start));
        events.next().await.expect("an event").expect("the follower is connected");
        assert_eq!(import(url, &["--as", "new/"], done(url, &["export", "--prefix", "old/"])).0, 0);

        for _ in 0..10 {
            let event = events.next().await.expect("an event").expect("no error");
            assert_eq!((event.json::<Value>().expect("JSON"), event.after_trim), (2.into(), true), "{event:?}");
        }
    });
}

#[test]
fn a_stream_that_begins_trimmed_has_no_body_and_no_source() {
    let server = Server::dev();
    fill(&server, "source", &[JSON], &["1"]);
    let (trimmed, fork) = (("Stream-Trimmed-Bytes", "7"), ("Stream-Forked-From", "/v1/stream/source"));
    for (headers, body) in [([trimmed, JSON], "1"), ([trimmed, fork], ""), ([("Stream-Trimmed-Bytes", "-1"), JSON], "")]
    {
        let refused = server.request("PUT", "/v1/stream/copy", &headers, body);
        assert!(refused.status == 400 && refused.text().contains("invalid_header"), "{}", refused.text());
    }
    assert_eq!(done(&server.base_url, &["ls"]), "source\n");
}

#[test]
fn a_tail_of_many_streams_names_a_trim() {
    let server = Server::dev();
    let ends = fill(&server, "a", &[JSON], &["1", "2"]);
    done(&server.base_url, &["trim", "a", "--before", &ends[0]]);

    let mut tail = Shell::start(&server.base_url, &["tail", "--prefix", "a", "--offset", "-1"]);
    tail.written(1);
    tail.interrupt();
    assert!(tail.end().2.contains("earlier messages of a are gone"));
}
