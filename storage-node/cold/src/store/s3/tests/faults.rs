//! Retries against a faulty server: confirmed writes exist, and reads return what was written, except for flipped
//! bits, which checksums detect.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ursula_test_s3::{Fault, S3};

use crate::retry::{Health, RetryOptions, RetryingStore};
use crate::store::tests::name;
use crate::store::{Name, Put, Store, StoreError, list_all};

const OPTIONS: RetryOptions = RetryOptions {
    try_timeout: Duration::from_millis(300),
    deadline: Duration::from_secs(20),
    bytes_per_second_min: 1 << 20,
    tries_max: 3,
    pause: Duration::from_millis(5),
    failures_max: 1000,
    rest: Duration::from_millis(1),
    rest_max: Duration::from_millis(1),
};
const OBJECTS: usize = 24;

async fn steady(server: &S3) -> RetryingStore {
    let [_, secret] = S3::CREDENTIALS;
    RetryingStore::new(Arc::new(super::store(server.endpoint(), S3::BUCKET, secret, None).await), OPTIONS, 7)
}

fn object(number: usize) -> (Name, Bytes) {
    (name(&format!("an/object-{number:03}")), Bytes::from(vec![number as u8; 100 + number]))
}

/// Repeats transient errors, as callers do.
async fn at_last<T, F: Future<Output = Result<T, StoreError>>>(call: impl Fn() -> F) -> T {
    for _ in 0..50 {
        match call().await {
            Ok(answer) => return answer,
            Err(error) => assert!(error.is_transient(), "{error:?}"),
        }
    }
    panic!("a store that never answers");
}

#[tokio::test]
#[ignore = "slow"]
async fn confirmed_writes_exist() {
    let server = S3::start();
    let store = steady(&server).await;
    let faults =
        [Fault::SlowDown, Fault::FailsAfterwards, Fault::Away, Fault::Conflict, Fault::Truncated, Fault::Silent];
    server.faults().plan(&faults, 2);
    for number in 0..OBJECTS {
        let (name, body) = object(number);
        // `Exists` means that an earlier attempt had no response.
        at_last(|| store.put(&name, body.clone())).await;
        let found = at_last(|| store.get(&name, 0..body.len() as u64)).await;
        assert_eq!(found, body);
        if number % 4 == 0 {
            at_last(|| store.delete(&name)).await;
            let gone = store.size(&name).await.map(drop);
            assert!(matches!(&gone, Err(error) if matches!(error, StoreError::NotFound(_)) || error.is_transient()));
        }
    }
    for fault in faults {
        assert!(server.faults().happened(fault) > 0, "{fault:?} happened");
    }
    server.faults().plan(&[], 1);
    let listed = store.list(&name("an"), None).await.expect("a listing");
    let left: Vec<Name> = (0..OBJECTS).filter(|number| number % 4 != 0).map(|number| object(number).0).collect();
    assert_eq!(listed.into_iter().map(|listed| listed.name).collect::<Vec<_>>(), left);
}

#[tokio::test]
async fn listings_can_be_stale() {
    let server = S3::start();
    let store = steady(&server).await;
    let listed = async || store.list(&name("an"), None).await.expect("a listing").len();
    assert_eq!(listed().await, 0);
    let (name, body) = object(1);
    assert_eq!(store.put(&name, body).await.expect("stored"), Put::Stored);
    server.faults().plan(&[Fault::StaleList], 1);
    assert_eq!(listed().await, 0, "as it was");
    server.faults().plan(&[], 1);
    assert_eq!(listed().await, 1);
}

#[tokio::test]
async fn a_listing_ends_at_its_last_page() {
    let server = S3::start();
    let store = steady(&server).await;
    let names: Vec<Name> = (0..OBJECTS).map(|number| object(number).0).collect();
    for name in &names {
        store.put(name, Bytes::from_static(b"x")).await.expect("stored");
    }
    server.faults().plan(&[Fault::OddList], 1);
    let listed = list_all(&store, &name("an")).await.expect("a listing");
    assert!(listed.iter().map(|listed| &listed.name).eq(&names), "all of them, in order: {listed:?}");
    assert_eq!(server.faults().happened(Fault::OddList), 2, "a page without objects, and one with them");
    let rest = store.list(&name("an"), Some(&names[3])).await.expect("the rest");
    assert!(rest.iter().map(|listed| &listed.name).eq(&names[4..]));
}

#[tokio::test]
async fn does_not_retry_permanent_errors() {
    let server = S3::start();
    let store = steady(&server).await;
    let (name, body) = object(1);
    server.faults().plan(&[Fault::Expired], 1);
    assert!(matches!(store.put(&name, body.clone()).await, Err(StoreError::Denied(_))));
    server.faults().plan(&[Fault::NoBucket], 1);
    assert!(matches!(store.put(&name, body.clone()).await, Err(StoreError::NoPlace(_))));
    assert_eq!(server.faults().counts().puts, 2);
    server.faults().plan(&[], 1);
    assert_eq!(store.put(&name, body).await.expect("stored"), Put::Stored);
}

#[tokio::test]
async fn omits_conditions_for_servers_without_them() {
    let server = S3::start();
    let store = steady(&server).await;
    server.faults().plan(&[Fault::Unconditional], 1);
    for number in 0..2 {
        let (name, body) = object(number);
        assert_eq!(store.put(&name, body).await.expect("stored"), Put::Stored);
    }
    assert_eq!(server.faults().counts().puts, 3, "it is learned once");
}

#[tokio::test]
async fn supports_buckets_with_object_lock() {
    let server = S3::start();
    let store = steady(&server).await;
    let (name, body) = object(1);
    server.faults().plan(&[Fault::Undigested], 1);
    assert_eq!(store.put(&name, body.clone()).await.expect("stored"), Put::Stored);
    server.faults().plan(&[Fault::Retained], 1);
    let kept = store.delete(&name).await.expect_err("it is kept");
    assert!(matches!(&kept, StoreError::Retained { name: kept, .. } if *kept == name), "{kept:?}");
    assert_eq!(*store.health().borrow(), Health::Healthy, "it does what it should");
    server.faults().plan(&[Fault::Archived], 1);
    let archived = store.get(&name, 0..4).await.expect_err("it is archived");
    assert!(matches!(archived, StoreError::Archived(_)) && archived.to_string().contains("lifecycle"), "{archived}");
    assert_eq!(server.faults().counts().gets, 1, "it is not tried again");
}

#[tokio::test]
async fn an_upload_that_the_server_does_not_take_frees_its_body() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
    let store = super::store(&endpoint, "bucket", "secret", None).await;
    let (object, body) = (name("large"), Bytes::from(vec![0; 16 << 20]));

    // The caller gives up when the first bytes have arrived.
    let hanging = async {
        let (socket, _) = listener.accept().await.expect("a connection");
        socket.readable().await.expect("a request");
        socket
    };
    let _socket = tokio::select! {
        socket = hanging => socket,
        result = store.put(&object, body.clone()) => panic!("{result:?}"),
    };

    tokio::time::pause();
    for _ in 0..100 {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
    assert!(body.is_unique());
}
