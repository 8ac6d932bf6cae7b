//! Erasures in a store that keeps versions of deleted objects.

use ursula_test_s3::Versioning;
use ursula_tests::decompress_blocks;

use super::*;

/// A node whose store has a stream of Alice and another one, in several packs.
fn start_with(s3: &S3, versioning: Versioning) -> (Cluster, Http) {
    s3.versions().set(versioning);
    let cluster = start(s3, OLD, 1, "1");
    let mut http = connect(&cluster, 0);

    let offloaded = [("Bucket-Ack", "offloaded")];
    eventually("a bucket", || (http.request("PUT", "/shop", &offloaded, "").status < 300).then_some(()));
    for method in ["PUT", "POST", "POST"] {
        must(&mut http, method, "/shop/alice", &[], &json!(CONTENT).to_string());
        must(&mut http, method, "/shop/bob", &[], "\"said-by-bob\"");
    }
    (cluster, http)
}

/// Returns the path of the erasure.
fn erase_alice(http: &mut Http) -> String {
    let erasure = body(&must(http, "POST", "/shop/__ds/erasures?stream=alice", &[], ""));
    format!("/shop/__ds/erasures/{}", erasure["id"].as_str().expect("an id"))
}

fn has_content(object: &[u8]) -> bool {
    [object, &decompress_blocks(object)].iter().any(|bytes| String::from_utf8_lossy(bytes).contains(CONTENT))
}

fn versions_with_content(s3: &S3) -> Vec<String> {
    s3.versions().kept().into_iter().filter(|(_, object)| has_content(object)).map(|(key, _)| key).collect()
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn an_erasure_names_each_missing_permission_and_is_done_only_without_versions() {
    let s3 = S3::start();
    let (cluster, mut http) = start_with(&s3, Versioning::WithoutListing);
    let erasure = erase_alice(&mut http);

    wait_for_report(&cluster, "s3:ListBucketVersions");
    s3.versions().set(Versioning::WithoutDeletion);
    wait_for_report(&cluster, "s3:DeleteObjectVersion");
    assert!(!is_done(&mut http, &erasure));
    assert!(!versions_with_content(&s3).is_empty());
    assert_eq!(sum(&cluster, "ursula_node_store_failing"), 0.0);

    s3.versions().set(Versioning::On);
    eventually("the end of the erasure", || is_done(&mut http, &erasure).then_some(()));
    assert_eq!(versions_with_content(&s3), [""; 0]);
    assert_eq!(files_with(CONTENT, &[s3.folder(OLD)]), [""; 0]);
    assert_eq!(body(&must(&mut http, "GET", "/shop/bob", &[], "")), json!(vec!["said-by-bob"; 3]));
    assert!(body(&must(&mut http, "GET", &erasure, &[], "")).get("store_keeps_versions").is_none());
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn an_erasure_keeps_the_version_of_a_needed_object_and_waits_for_its_return() {
    let s3 = S3::start();
    let (mut cluster, mut http) = start_with(&s3, Versioning::On);
    let both =
        [("alice", CONTENT), ("bob", "only here")].map(|(stream, data)| json!({ "stream": stream, "data": data }));
    must(&mut http, "POST", "/shop/__ds/append", &[], &format!("{}\n{}", both[0], both[1]));
    must(&mut http, "POST", "/shop/bob", &[], "\"last\"");

    // A node with an empty log cannot rebuild the object.
    cluster.kill(Member::Node(1));
    let new = start(&s3, NEW, 1, "1");
    let target = ["--store".to_owned(), s3.flags(NEW)[1].clone(), "--address".to_owned(), new.node_address(1)];
    let (is_restored, said) = command(&s3, &["restore"], &target);
    assert!(is_restored, "{said}");
    let mut http = connect(&new, 0);
    must(&mut http, "POST", "/shop/bob", &[], "\"newest\"");

    let with_content =
        |path: &PathBuf| path.starts_with(s3.folder(NEW)) && has_content(&fs::read(path).expect("a file"));
    let object = s3.objects().into_iter().find(with_content).expect("an object");
    let key = object.strip_prefix(s3.folder("")).ok().and_then(|key| key.to_str()).expect("a key");
    let content = fs::read(&object).expect("a file");
    s3.versions().delete(key);

    let erasure = erase_alice(&mut http);
    wait_for_report(&new, "a damaged object delays");
    assert!(!is_done(&mut http, &erasure));
    assert!(versions_with_content(&s3).contains(&key.to_owned()));

    fs::write(&object, content).expect("the object is back");
    eventually("the end of the erasure", || is_done(&mut http, &erasure).then_some(()));
    assert!(versions_with_content(&s3).iter().all(|key| !key.starts_with(NEW)));
    assert!(must(&mut http, "GET", "/shop/bob", &[], "").text().contains("only here"));
}
