//! `ursula stream restore` brings deleted streams back into the running cluster.

use super::*;

#[test]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn deleted_streams_return_under_new_names() {
    let s3 = S3::start();
    let cluster = start(&s3, OLD, 1, "2");
    let mut http = connect(&cluster, 0);
    let cut = [
        ("Stream-Forked-From", "/safe/run/a"),
        ("Stream-Fork-Offset", "0000000000000000_0000000000000000"),
        ("Stream-Fork-Sub-Offset", "1"),
    ];
    let attributes = r#"{"cost":0.10,"user":"Zoë"}"#;
    let offloaded = [("Bucket-Ack", "offloaded")];
    eventually("a bucket", || (http.request("PUT", "/safe", &offloaded, "").status == 201).then_some(()));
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
    let verified = command(&s3, &["backup", "verify"], &[]).1;
    let times = verified["groups"].as_array().expect("groups").iter().filter_map(|cut| cut["made"].as_str());
    let at = times.max().expect("a pack");
    for name in ["b", "a", "c"] {
        assert_eq!(http.request("DELETE", &format!("/safe/run/{name}"), &[], "").status, 204);
    }
    let url = format!("http://{}", cluster.gateways()[0].clone().expect("it runs"));
    let restore =
        |args: &[&str]| command(&s3, &[&["stream", "restore", "--url", &url, "--bucket", "safe"], args].concat(), &[]);

    for (args, why) in [
        (vec!["run/a", "copy"], "--at"),
        (vec!["run/", "taken/", "--prefix", "--at", at], "taken/c exists"),
        (vec!["run/a", "a//b", "--at", at], "a//b"),
    ] {
        let (restored, report) = restore(&args);
        assert!(!restored && report.to_string().contains(why), "{report}");
    }
    assert_eq!(http.request("HEAD", "/safe/taken/a", &[], "").status, 404, "a refusal creates nothing");
    let (restored, report) = restore(&["run/", "back/", "--prefix", "--at", at]);
    assert!(restored && report["streams"][0]["records"] == 2, "{report}");
    for (name, content) in [("back/a", "[[1],2,3]"), ("back/b", "[[1],4]"), ("back/c", "text,"), ("taken/c", "mine")] {
        assert_eq!(read(&mut http, &format!("/safe/{name}")), content);
    }
    for (name, expected) in [("a", attributes), ("b", "{}")] {
        assert_eq!(http.request("GET", &format!("/safe/__ds/attributes/back/{name}"), &[], "").text(), expected);
    }
    assert_eq!(http.request("POST", "/safe/back/c", &[TEXT], "more").status, 409, "it is closed");
}
