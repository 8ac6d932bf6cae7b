//! An erasure removes what only timers have, also from the packs of streams without any record.

use super::*;

/// Each text is in one field of one timer, and nowhere else.
const TEXTS: [&str; 5] = ["alice-id", "alice-data", "alice-patch", "alice-condition", "alice-cancelled"];

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn nothing_stays_of_timers_on_disk_or_in_the_store() {
    let s3 = S3::start();
    let cluster = start(&s3, OLD, 1, "1");
    erase_timers(cluster, Some(s3.folder(OLD)));
}

#[test]
#[ignore = "slow"]
fn nothing_stays_of_timers_on_a_node_without_a_store() {
    let flags = ["--cores", "1", "--groups", "1", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
    let node_flags = flags.into_iter().chain(["--erase-deadline-ms", "4000"]).map(str::to_owned).collect();
    erase_timers(Cluster::start(Options { nodes: 1, gateways: 1, node_flags, ..Options::default() }), None);
}

fn erase_timers(mut cluster: Cluster, store: Option<PathBuf>) {
    let mut http = connect(&cluster, 0);
    let places = folders(&cluster, store);
    for path in ["/shop", "/shop/her/waiting", "/shop/her/fired", "/shop/other"] {
        must(&mut http, "PUT", path, &[], "");
    }
    let [id, data, patch, condition, cancelled] = TEXTS;
    let whole =
        json!({ "after_ms": 3_600_000, "data": data, "attributes": { patch: 1 }, "while": { condition: null } });
    for (timer, body) in [
        (&*format!("her/waiting?id={id}"), whole),
        ("her/waiting?id=cancelled", json!({ "after_ms": 3_600_000, "data": cancelled })),
        ("her/fired?id=t", json!({ "after_ms": 0, "data": CONTENT })),
        ("other?id=fired", json!({ "after_ms": 0, "data": "stays" })),
        ("other?id=pending", json!({ "after_ms": 3_600_000, "data": "waits" })),
    ] {
        let path = format!("/shop/__ds/timers/{timer}");
        eventually("a timer", || (http.request("PUT", &path, &[], body.to_string()).status == 201).then_some(()));
    }
    for stream in ["/shop/her/fired", "/shop/other"] {
        eventually("an event", || (must(&mut http, "GET", stream, &[], "").text() != "[]").then_some(()));
    }
    let texts = [&TEXTS[..], &[CONTENT]].concat();
    for folder in places.chunks(1) {
        for text in &texts {
            eventually(&format!("{text} in {folder:?}"), || files_with(text, folder).pop());
        }
    }
    must(&mut http, "DELETE", "/shop/__ds/timers/her/waiting?id=cancelled", &[], "");

    let erasure = body(&must(&mut http, "POST", "/shop/__ds/erasures?prefix=her/", &[], ""));
    let erasure = format!("/shop/__ds/erasures/{}", erasure["id"].as_str().expect("an id"));
    eventually("the end of the erasure", || is_done(&mut http, &erasure).then_some(()));
    for text in texts {
        assert_eq!(files_with(text, &places), [""; 0], "{text}");
    }

    let members = cluster.members();
    cluster.kill_all(&members);
    cluster.start_members(&members);
    cluster.wait_until_ready();
    let mut http = connect(&cluster, 0);
    assert_eq!(body(&must(&mut http, "GET", "/shop/other", &[], "")), json!(["stays"]));
    assert_eq!(body(&must(&mut http, "GET", "/shop/__ds/timers/other", &[], ""))["timers"][0]["data"], "waits");
}
