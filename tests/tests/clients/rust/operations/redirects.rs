//! Every change of the library and of the command line takes effect or fails, behind a proxy that redirects it or shows a
//! login page. The cases are those of all libraries.

use std::fs;
use std::path::Path;
use std::time::Duration;

use ursula_client::{BucketOptions, Erase, SubscriptionOptions, Timer};

use crate::clients::rust::*;

/// What a failed operation reports.
#[derive(Debug)]
struct Failure {
    message: String,
    may_be_applied: bool,
}

#[test]
#[ignore = "needs Python"]
fn every_change_of_the_library_takes_effect_or_fails() {
    let runtime = Runtime::new().expect("a runtime");
    check("rust", |url, operation, _| {
        let performed = runtime.block_on(async { Box::pin(perform(&client(url), operation)).await });
        performed.map_err(|error| Failure { message: error.to_string(), may_be_applied: error.may_be_applied() })
    });
}

#[test]
#[ignore = "needs Python"]
fn every_change_of_the_command_line_takes_effect_or_fails() {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("input");
    check("command line", |url, operation, direct_url| {
        let command = command(operation, direct_url, &file);
        let output = run("ursula", &command.split(' ').collect::<Vec<_>>(), &[("URSULA_URL", url)]);
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        match output.status.code() {
            Some(0) => Ok(()),
            Some(code @ (1 | 4)) => Err(Failure { message, may_be_applied: code == 4 }),
            // An import can be repeated, whatever was applied.
            Some(3) if operation == "import" => Err(Failure { message, may_be_applied: true }),
            code => panic!("{command} has ended with {code:?}: {message}"),
        }
    });
}

async fn perform(client: &Client, operation: &str) -> Result<(), Error> {
    let (stream, subscription) = (client.stream("a"), client.subscription("s"));
    let tail = async || stream.info().await.map(|info| info.tail);
    let options = SubscriptionOptions::default();
    match operation {
        "append" => stream.append(&3).await.map(drop),
        "append_if_match" => stream.append_if_match(&3, &tail().await?).await.map(drop),
        "append_to_new" => client.stream("new").append(&3).await.map(drop),
        "write" => stream.writer("w").finish_with(&3).await.map(drop),
        "close" => stream.close().await.map(drop),
        "create" => client.stream("new").create(&json_settings()).await.map(drop),
        "fork" => stream.fork("new", Position::Now).await.map(drop),
        "trim" => stream.trim(&tail().await?).await.map(drop),
        "delete" => stream.delete().await.map(drop),
        "undelete" => client.undelete("deleted").await.map(drop),
        "erase" => client.erase(&Erase::stream("a")).await.map(drop),
        "update_attributes" => stream.update_attributes(&json!({ "done": true })).await.map(drop),
        "publish" => stream.publish(&tail().await?, "application/json", "3").await.map(drop),
        "delete_snapshot" => stream.delete_snapshot(&Offset::from(START)).await.map(drop),
        "set_timer" => stream.set_timer("new", Timer::after(Duration::from_secs(3600)).close(true)).await,
        "cancel_timer" => stream.cancel_timer("t").await,
        "renew_timer" => stream.renew_timer("t").await.map(drop),
        "create_bucket" => client.create_bucket(&BucketOptions::default()).await.map(drop),
        "update_bucket" => client.update_bucket(&BucketOptions::default().public(true)).await.map(drop),
        "delete_bucket" => client.delete_bucket().await.map(drop),
        "create_subscription" => client.subscription("new").create(&options.pattern("b")).await.map(drop),
        "update_subscription" => subscription.update(&options.description("new")).await.map(drop),
        "delete_subscription" => subscription.delete().await,
        "work" => subscription.until_idle().work(|_| ready(Ok::<_, Error>(()))).await,
        operation => panic!("{operation}"),
    }
}

/// The arguments for an operation. Its input is written to `file`.
fn command(operation: &str, direct_url: &str, file: &Path) -> String {
    let tail = || block(async { client(direct_url).stream("a").info().await.expect("a stream").tail });
    let input = |content: &[u8]| {
        fs::write(file, content).expect("a file");
        file.display()
    };
    match operation {
        "append" => "stream append a 3".to_owned(),
        "write" => "stream append a 3 --producer w".to_owned(),
        "close" => "stream close a".to_owned(),
        "create" => "stream create new --content-type application/json".to_owned(),
        "fork" => "stream create new --fork-of a".to_owned(),
        "trim" => format!("stream trim a --before {}", tail()),
        "delete" => "stream delete a".to_owned(),
        "undelete" => "stream undelete deleted".to_owned(),
        "erase" => "stream erase a".to_owned(),
        "update_attributes" => r#"stream attributes a {"done":true}"#.to_owned(),
        "publish" => format!("stream publish a --at {} --file {}", tail(), input(b"3")),
        "set_timer" => "stream set-timer a new --after 1h --close".to_owned(),
        "cancel_timer" => "stream cancel-timer a t".to_owned(),
        "create_subscription" => "subscription create new --pattern b --wake-stream wakes".to_owned(),
        "update_subscription" => "subscription update s --description new".to_owned(),
        "delete_subscription" => "subscription delete s".to_owned(),
        "import" => {
            let export = run("ursula", &["stream", "export", "--prefix", "a"], &[("URSULA_URL", direct_url)]);
            format!("stream import {} --as new", input(&export.stdout))
        }
        "push_fold" => "fold push merge --opt-in".to_owned(),
        operation => panic!("{operation}"),
    }
}

/// Runs all cases of a client. `perform` gets the URL of a bucket at the proxy, an operation, and the URL at the server.
fn check(name: &str, perform: impl Fn(&str, &str, &str) -> Result<(), Failure>) {
    let vectors = fs::read_to_string(format!("{CLIENTS}/testing/vectors/changes.json")).expect("the cases");
    let vectors: Value = serde_json::from_str(&vectors).expect("JSON");
    let server = Server::dev();
    let proxy = FaultyProxy::start(&server);
    let mut buckets = (0..).map(|number| format!("bucket-{number}"));

    for change in list(&vectors["cases"]) {
        if change["only"].as_array().is_some_and(|only| !only.contains(&json!(name))) {
            continue;
        }
        let mut bucket = String::new();
        for answer in list(&vectors["answers"]).iter().map(Some).chain([None]) {
            // A worker that has failed still holds its lease.
            if bucket.is_empty() || change["path"] == "/renew$" {
                bucket = buckets.next().expect("a name");
                prepare(&server, &bucket, list(&vectors["given"]), change);
            }
            let earlier = shown(&server, &bucket, change);
            proxy.set(&script(answer, change));

            let direct_url = format!("{}/{bucket}", server.base_url);
            let result = perform(&format!("{}/{bucket}", proxy.url), text(&change["operation"]), &direct_url);
            let what = format!("{change} after {answer:?}: {result:?}");
            assert_eq!(shown(&server, &bucket, change) != earlier, result.is_ok(), "{what}");
            assert_eq!(answer.is_none(), result.is_ok(), "{what}");

            let (Some(answer), Err(failure)) = (answer, result) else { continue };
            let faults = proxy.state()["counts"][text(&answer["fault"])].as_u64();
            assert!(matches!(faults, Some(1..10)), "{faults:?} faults in {what}");
            if answer["fault"] == "redirect" {
                assert!(failure.message.contains(&format!("{} to {direct_url}", answer["status"])), "{what}");
                if answer["status"] != 303 || change["is_indirect"] != true {
                    assert_eq!(failure.may_be_applied, answer["status"] == 303, "{what}");
                }
            }
        }
    }
}

fn script(answer: Option<&Value>, change: &Value) -> Value {
    let Some(mut fault) = answer.cloned() else { return json!([]) };
    fault["method"] = change["method"].clone();
    fault["path"] = change["path"].clone();
    fault["times"] = json!(1000);
    json!([fault])
}

fn prepare(server: &Server, bucket: &str, given: &[Value], change: &Value) {
    if change["is_missing"] == true {
        return;
    }
    let count = if change["is_empty"] == true { 1 } else { given.len() };
    for request in &given[..count] {
        let mut headers = vec![("content-type", "application/json")];
        for (name, value) in request["headers"].as_object().into_iter().flatten() {
            headers.push((name, text(value)));
        }
        let path = format!("/{bucket}{}", text(&request["path"]));
        let body = request.get("body").map(Value::to_string).unwrap_or_default();
        let response = server.request(text(&request["method"]), &path, &headers, body);
        assert!(response.status < 300, "{request}: {}", response.text());
    }
}

/// What differs after a change.
fn shown(server: &Server, bucket: &str, change: &Value) -> Value {
    let response = server.request("GET", &format!("/{bucket}{}", text(&change["shows"])), &[], "");
    let body: Value = serde_json::from_str(&response.text()).expect("JSON");
    match change["pointer"].as_str() {
        Some(pointer) => json!(body.pointer(pointer)),
        None => json!([response.status, response.header("stream-closed"), body]),
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}
