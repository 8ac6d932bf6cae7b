//! Responses with the status 200 and a broken body are neither a success nor damage.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use ursula_test_s3::S3;

use super::{S3Store, answering, responding, response, store};
use crate::store::tests::name;
use crate::store::{Store, StoreError};

const OBJECTS: &str =
    "<Contents><Key>a/1</Key><Size>10</Size></Contents><Contents><Key>a/2</Key><Size>20</Size></Contents>";
const LAST: &str = "<IsTruncated>false</IsTruncated>";
const ERROR: &str = "<?xml version=\"1.0\"?><Error><Code>InternalError</Code></Error>";

fn listing(content: &str) -> String {
    format!("<?xml version=\"1.0\"?><ListBucketResult>{content}</ListBucketResult>")
}

/// A store, and the body of its responses.
async fn with_body() -> (S3Store, impl Fn(&str)) {
    let body = Arc::<Mutex<String>>::default();
    let served = body.clone();
    let endpoint = responding(move |_| response("200 OK", "", &served.lock())).await;
    let set = move |text: &str| text.clone_into(&mut body.lock());
    (store(&endpoint, S3::BUCKET, "secret", None).await, set)
}

#[tokio::test]
async fn refuses_a_listing_that_is_cut_off_anywhere() {
    let ((store, set), folder) = (with_body().await, name("a"));
    // The order of the elements differs between servers, and not all send KeyCount.
    for whole in [format!("{LAST}{OBJECTS}"), format!("<KeyCount>2</KeyCount>{OBJECTS}{LAST}")].map(|it| listing(&it)) {
        for end in 0..whole.len() {
            set(&whole[..end]);
            let page = store.page(&folder, None).await;
            assert!(page.as_ref().is_err_and(StoreError::is_transient), "{}: {page:?}", &whole[..end]);
        }
        set(&format!("{whole}\n"));
        let page = store.page(&folder, None).await.expect("a page");
        assert_eq!((page.listed.len(), page.next), (2, None));
    }
}

#[tokio::test]
async fn refuses_a_listing_that_lacks_a_part() {
    let ((store, set), folder) = (with_body().await, name("a"));
    for (content, says) in [
        (format!("<KeyCount>3</KeyCount>{LAST}{OBJECTS}"), "KeyCount"),
        (OBJECTS.to_owned(), "IsTruncated"),
        (format!("{LAST}<Contents><Key>a/1</Key></Contents>"), "the size"),
    ] {
        set(&listing(&content));
        let error = store.page(&folder, None).await.expect_err("it is incomplete");
        assert!(error.is_transient() && error.to_string().contains(says), "{error}");
    }
}

#[tokio::test]
async fn a_broken_body_confirms_no_change() {
    let ((store, set), object) = (with_body().await, name("a/1"));
    for body in [ERROR, &ERROR[..25], " ", "<html>Sign in</html>"] {
        set(body);
        assert!(store.put(&object, Bytes::from_static(b"body")).await.expect_err(body).is_transient());
        assert!(store.delete(&object).await.expect_err(body).is_transient());
    }
    let described = answering(response("200 OK", "ETag: \"1\"\r\n", "<PutObjectResponse/>")).await;
    let store = super::store(&described, S3::BUCKET, "secret", None).await;
    store.put(&object, Bytes::from_static(b"body")).await.expect("stored");
}

#[tokio::test]
async fn other_bytes_than_the_range_are_damage_only_if_the_object_is_short() {
    let (object, partial) = (name("a/1"), "Content-Range: bytes 4-7/100\r\n");
    for answer in [
        response("200 OK", "", ERROR),
        response("200 OK", "", "body"),
        response("206 Partial Content", "Content-Range: bytes 0-3/100\r\n", "body"),
        response("206 Partial Content", partial, "bod"),
        response("206 Partial Content", partial, "body and what comes after it"),
        format!("HTTP/1.1 206 Partial Content\r\n{partial}Connection: close\r\n\r\nbo"),
    ] {
        for size in [7, 8] {
            let (head, get) = (response("200 OK", "", &"x".repeat(size)), answer.clone());
            let respond = move |request: &str| if request.starts_with("HEAD") { head.clone() } else { get.clone() };
            let store = store(&responding(respond).await, S3::BUCKET, "secret", None).await;
            let error = store.get(&object, 4..8).await.expect_err("not these four bytes");
            let found = (matches!(error, StoreError::Damaged { .. }), error.is_transient());
            assert_eq!(found, (size == 7, size == 8), "{answer}: {error:?}");
        }
    }
    // The connection ends in the middle of the body.
    let broken = format!("HTTP/1.1 206 Partial Content\r\n{partial}Content-Length: 4\r\nConnection: close\r\n\r\nbo");
    let store = store(&answering(broken).await, S3::BUCKET, "secret", None).await;
    assert!(store.get(&object, 4..8).await.expect_err("half a body").is_transient());
}
