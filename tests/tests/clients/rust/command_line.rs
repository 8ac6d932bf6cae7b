//! What the command line shares with the library: addresses, times, trimmed streams, and servers that are no gateway.

use super::*;

/// The exit code, the output and the messages of `ursula`.
fn ursula(url: &str, command: &str) -> (i32, String, String) {
    let output = run("ursula", &command.split(' ').collect::<Vec<_>>(), &[("URSULA_URL", url)]);
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (output.status.code().expect("a code"), text(output.stdout), text(output.stderr))
}

#[track_caller]
fn done(url: &str, command: &str) -> String {
    let (code, out, err) = ursula(url, command);
    assert_eq!(code, 0, "{command}: {err}");
    out
}

#[track_caller]
fn refused(url: &str, command: &str, words: &str) -> String {
    let (code, out, err) = ursula(url, command);
    assert!(code == 1 && err.contains(words) && err.lines().count() == 1, "{command}: {code} {err}");
    out
}

#[test]
fn the_url_can_name_a_bucket() {
    let server = Server::dev();
    assert_eq!(server.request("PUT", "/shop", &[], "").status, 201);
    let url = &format!("{}/shop", server.base_url);
    done(url, "stream create orders --content-type application/json");
    done(url, "stream append orders [1,[2]] --producer a");
    assert_eq!(done(&server.base_url, "stream read orders --bucket shop"), "1\n[2]\n");
    assert_eq!(done(url, "stream ls"), "orders\n");
    refused(url, "stream ls --bucket other", "names the bucket shop");
}

#[test]
fn a_trim_is_noted_beside_the_output() {
    let server = Server::dev();
    let (url, stream) = (&server.base_url, client(&server.base_url).stream("sums"));
    let at = block(async {
        let at = stream.append_many([100, -30]).await.expect("they are stored");
        stream.writer("a").finish_with(&5).await.expect("it is stored");
        at
    });
    assert!(!ursula(url, "stream read sums").2.contains("gone"));
    done(url, &format!("stream trim sums --before {at}"));
    for has_snapshot in [false, true] {
        if has_snapshot {
            assert_eq!(server.request("PUT", &format!("/default/sums/snapshot/{at}"), &[], "70").status, 201);
        }
        for command in
            ["stream read sums", "stream tail sums --offset -1", "stream read sums --at 2020-01-01T00:00:00Z"]
        {
            let (code, out, err) = ursula(url, command);
            assert_eq!(
                (code, &*out, err.matches("earlier messages are gone").count()),
                (0, "5\n", 1),
                "{command}: {err}"
            );
            assert_eq!(
                err.contains(&format!("`ursula stream snapshot sums --url {url}` prints the state up to {at}")),
                has_snapshot
            );
        }
    }
    assert!(!ursula(url, &format!("stream read sums --offset {at}")).2.contains("gone"));
}

#[test]
fn every_at_takes_a_time_of_the_day() {
    let server = Server::dev();
    let url = &server.base_url;
    assert_eq!(server.request("PUT", "/default/__ds/folds/f?prefix=run/", &[], "sum /n").status, 201);
    block(client(url).stream("run/8").writer("a").finish_with(&json!({ "n": 5 }))).expect("it is stored");
    // Its last occurrence was before the message, also if the day has changed since.
    let earlier = time::OffsetDateTime::now_utc() - time::Duration::hours(1);
    let at = format!("--at {:02}:{:02}Z", earlier.hour(), earlier.minute());
    assert_eq!(done(url, &format!("stream read run/8 {at}")), "{\"n\":5}\n");
    assert_eq!(done(url, &format!("stream tail run/8 {}", at.replace('Z', ":30+00:00"))), "{\"n\":5}\n");
    assert_eq!(done(url, &format!("stream state run/8 {at}")), done(url, "stream state run/8 --offset -1"));
    refused(url, &format!("stream snapshot run/8 {at}"), "snapshot_not_found");
    refused(url, "stream state run/8 --at 25:00", "invalid_query");
    let folder = TempDir::new().expect("a folder");
    let verify = |at: &str| ursula(url, &format!("backup verify --from file://{} {at}", folder.path().display())).0;
    assert_eq!((verify(&at), verify("--at 25:00")), (verify("--at 2020-01-01T00:00:00Z"), 2));

    for command in ["read", "tail", "head"] {
        assert_eq!(refused(url, &format!("stream {command} run/8/state"), "stream_not_found"), "");
    }
}

#[test]
fn a_deleted_stream_that_forks_need_is_not_created_again() {
    let server = Server::dev();
    for command in ["create a", "create b --fork-of a", "delete a"] {
        done(&server.base_url, &format!("stream {command}"));
    }
    refused(&server.base_url, "stream create a", "as long as it has forks, such as /default/b (stream_exists)");
}

#[test]
#[ignore = "needs Python"]
fn a_server_that_is_no_gateway_is_an_error() {
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    let answer = |headers: Value, body: &str| {
        proxy.set(&json!([{ "fault": "status", "status": 200, "headers": headers, "body": body, "times": 20 }]));
    };
    for media in ["text/html", "application/json"] {
        answer(json!({ "content-type": media }), "{}");
        for command in ["stream delete a", "subscription delete a", "fold rm a"] {
            refused(&proxy.url, command, "does not come from a gateway");
        }
    }
    answer(json!({ "content-type": "application/json", "stream-next-offset": "7" }), "[1]");
    for command in ["stream read a", "stream tail a"] {
        assert_eq!(refused(&proxy.url, command, "does not advance"), "1\n");
    }
}
