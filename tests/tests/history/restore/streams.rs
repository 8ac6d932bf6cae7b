//! `ursula stream restore` brings deleted streams back into the running cluster.

use super::*;

/// The time of the newest pack.
fn newest_point(s3: &S3) -> String {
    let verified = command(s3, &["backup", "verify"], &[]).1;
    let times = verified["groups"].as_array().expect("groups").iter().filter_map(|cut| cut["made"].as_str());
    times.max().expect("a pack").to_owned()
}

/// A connection to a cluster with the bucket `safe`, whose replies wait for the object store.
fn with_bucket(cluster: &Cluster) -> Http {
    let (mut http, offloaded) = (connect(cluster, 0), [("Bucket-Ack", "offloaded")]);
    eventually("a bucket", || (http.request("PUT", "/safe", &offloaded, "").status == 201).then_some(()));
    http
}

fn restore(s3: &S3, cluster: &Cluster, args: &[&str]) -> (bool, Value) {
    let url = format!("http://{}", cluster.gateways()[0].clone().expect("it runs"));
    command(s3, &[&["stream", "restore", "--url", &url, "--bucket", "safe"], args].concat(), &[])
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn deleted_streams_return_under_new_names() {
    let s3 = S3::start();
    let cluster = start(&s3, OLD, 1, "2");
    let mut http = with_bucket(&cluster);
    let cut = [
        ("Stream-Forked-From", "/safe/run/a"),
        ("Stream-Fork-Offset", "0000000000000000_0000000000000000"),
        ("Stream-Fork-Sub-Offset", "1"),
    ];
    let attributes = r#"{"cost":0.10,"user":"Zoë"}"#;
    for (method, name, headers, body) in [
        ("PUT", "run/a", vec![JSON, ("Stream-Attributes", r#"{"cost":0.10}"#)], "[[1],2]"),
        ("PATCH", "__ds/attributes/run/a", vec![], r#"{"user":"Zoë"}"#),
        ("POST", "run/a", vec![JSON], "3"),
        ("PUT", "run/b", cut.to_vec(), ""),
        ("POST", "run/b", vec![JSON], "4"),
        ("PUT", "run/c", vec![TEXT, ("Stream-Closed", "true")], "text,"),
        ("PUT", "taken/c", vec![TEXT], "mine"),
    ] {
        let response = http.request(method, &format!("/safe/{name}"), &headers, body);
        assert!(response.status < 300, "{method} {name}: {}", response.text());
    }
    let at = &*newest_point(&s3);
    for name in ["b", "a", "c"] {
        assert_eq!(http.request("DELETE", &format!("/safe/run/{name}"), &[], "").status, 204);
    }
    let restore = |args: &[&str]| restore(&s3, &cluster, args);

    for (args, why) in [
        (vec!["run/a", "copy"], "--at"),
        (vec!["run/", "taken/", "--prefix", "--at", at], "taken/c exists"),
        (vec!["run/a", "a//b", "--at", at], "a//b"),
    ] {
        let (restored, report) = restore(&args);
        assert!(!restored && report.to_string().contains(why), "{report}");
    }
    assert_eq!(http.request("HEAD", "/safe/taken/a", &[], "").status, 404, "a refusal creates nothing");
    assert_eq!(http.request("PATCH", "/safe", &[("Bucket-Default-TTL", "3600")], "").status, 200);
    let (restored, report) = restore(&["run/", "back/", "--prefix", "--at", at]);
    assert!(restored && report["streams"][0]["records"] == 2, "{report}");
    assert_eq!(http.request("HEAD", "/safe/back/a", &[], "").header("stream-ttl"), None, "it gets no default");
    for (name, content) in [("back/a", "[[1],2,3]"), ("back/b", "[[1],4]"), ("back/c", "text,"), ("taken/c", "mine")] {
        assert_eq!(read(&mut http, &format!("/safe/{name}")), content);
    }
    for (name, expected) in [("a", attributes), ("b", "{}")] {
        assert_eq!(http.request("GET", &format!("/safe/__ds/attributes/back/{name}"), &[], "").text(), expected);
    }
    assert_eq!(http.request("POST", "/safe/back/c", &[TEXT], "more").status, 409, "it is closed");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn copies_keep_snapshots_trims_states_and_their_order() {
    let s3 = S3::start();
    let cluster = start(&s3, OLD, 1, "2");
    let mut http = with_bucket(&cluster);
    let at = |position: u32| format!("0000000000000000_{position:016}");
    for (method, path, headers, body) in [
        ("PUT", "__ds/folds/events?opt-in=true".to_owned(), vec![], "count"),
        ("PUT", "run/doc".into(), vec![TEXT, ("Stream-Retention-Max-Snapshots", "2")], "ab"),
        ("PUT", format!("run/doc/snapshot/{}", at(2)), vec![TEXT], "first"),
        ("POST", "run/doc".into(), vec![TEXT], "cd"),
        ("PUT", format!("run/doc/snapshot/{}", at(4)), vec![TEXT], "second"),
        ("DELETE", format!("run/doc?before={}", at(2)), vec![], ""),
        ("PUT", "run/counted".into(), vec![JSON, ("Stream-Fold", "events")], "[1,2,3]"),
        ("POST", "run/counted".into(), vec![JSON], "4"),
        ("DELETE", format!("run/counted?before={}", at(6)), vec![], ""),
        ("PUT", "run/fork".into(), vec![("Stream-Forked-From", "/safe/run/counted")], ""),
        ("PUT", "run/empty".into(), vec![TEXT], ""),
        ("POST", "run/doc".into(), vec![TEXT], "ef"),
    ] {
        let response = http.request(method, &format!("/safe/{path}"), &headers, body);
        assert!(response.status < 300, "{method} {path}: {}", response.text());
    }
    let (restored, report) = restore(&s3, &cluster, &["run/", "back/", "--prefix"]);
    assert!(restored && report["streams"][1]["snapshots"] == 2, "{report}");
    for (path, content) in [("doc", "cdef"), ("doc/snapshot", "second"), (&format!("doc/snapshot/{}", at(2)), "first")]
    {
        assert_eq!(http.request("GET", &format!("/safe/back/{path}"), &[], "").text(), content);
    }
    assert_eq!(http.request("GET", &format!("/safe/back/doc?offset={}", at(0)), &[], "").status, 410);
    for name in ["counted", "fork"] {
        let state = http.request("GET", &format!("/safe/back/{name}/state"), &[], "");
        assert_eq!((&*state.text(), state.header("stream-fold-error")), ("4", None), "{name}");
    }
    let [old, new] = ["run/", "back/"].map(|prefix| {
        let list: Value = serde_json::from_str(
            &http.request("GET", &format!("/safe?list&order=recent&prefix={prefix}"), &[], "").text(),
        )
        .expect("JSON");
        let names = list["streams"].as_array().expect("streams").iter().map(|stream| stream["name"].to_string());
        names.map(|name| name.replace(prefix, "")).collect::<Vec<_>>()
    });
    assert_eq!(new, old);
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_stream_does_not_return_while_an_erasure_is_pending() {
    let s3 = S3::start();
    let cluster = start(&s3, OLD, 1, "2");
    let mut http = with_bucket(&cluster);
    for name in ["erased", "deleted", "live"] {
        assert_eq!(http.request("PUT", &format!("/safe/{name}"), &[TEXT], name).status, 201);
    }
    let at = &*newest_point(&s3);
    assert_eq!(http.request("DELETE", "/safe/deleted", &[], "").status, 204);
    // It stays pending for an hour, until the replaced objects are deleted.
    assert_eq!(http.request("POST", "/safe/__ds/erasures?stream=erased", &[], "").status, 202);

    let (restored, report) = restore(&s3, &cluster, &["erased", "back/erased", "--at", at]);
    assert!(!restored && report.to_string().contains("an erasure is pending, and erased may"), "{report}");
    assert_eq!(http.request("HEAD", "/safe/back/erased", &[], "").status, 404);
    for (name, flags) in [("live", &[][..]), ("deleted", &["--not-erased"])] {
        let (restored, report) =
            restore(&s3, &cluster, &[&[name, &format!("back/{name}"), "--at", at], flags].concat());
        assert!(restored, "{report}");
        assert_eq!(read(&mut http, &format!("/safe/back/{name}")), name);
    }
}
