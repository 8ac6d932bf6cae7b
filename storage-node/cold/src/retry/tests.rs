//! Retries, pauses and the circuit breaker. Time is paused.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::ready;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use tokio::time::{Instant, advance};

use super::{Calls, Health, RetryOptions, RetryingStore};
use crate::store::fault::{Fault, FaultStore};
use crate::store::{Answer, Body, Listed, MemoryStore, Movement, Name, Put, Store, StoreError};

const OPTIONS: RetryOptions = RetryOptions {
    try_timeout: Duration::from_secs(10),
    deadline: Duration::from_secs(25),
    bytes_per_second_min: 1 << 20,
    tries_max: 3,
    pause: Duration::from_millis(100),
    failures_max: 4,
    rest: Duration::from_secs(1),
    rest_max: Duration::from_secs(3),
};

fn name() -> Name {
    Name::parse("an/object").expect("a name")
}

fn store() -> (Arc<FaultStore>, RetryingStore) {
    let faulty = Arc::new(FaultStore::new(Arc::new(MemoryStore::default())));
    (faulty.clone(), RetryingStore::new(faulty, OPTIONS, 7))
}

fn counts(calls: &Calls) -> [u64; 3] {
    [&calls.tries, &calls.errors, &calls.bytes].map(|count| count.load(Ordering::Relaxed))
}

fn failing(store: &RetryingStore) -> Option<(Instant, Arc<str>)> {
    match store.health().borrow().clone() {
        Health::Healthy => None,
        Health::Failing { since, error } => Some((since, error)),
    }
}

#[tokio::test]
async fn passes_the_suite_of_stores() {
    crate::store::tests::suite(&RetryingStore::new(Arc::new(MemoryStore::default()), OPTIONS, 7)).await;
}

#[tokio::test(start_paused = true)]
async fn retries_transient_errors() {
    let (faulty, store) = store();
    faulty.plan([Some(Fault::Refused), Some(Fault::Unanswered)]);
    let put = store.put(&name(), Bytes::from_static(b"body")).await.expect("stored");
    assert_eq!(put, Put::Exists, "by the try that had no answer");
    faulty.plan([Some(Fault::Refused), None]);
    assert_eq!(store.get(&name(), 1..3).await.expect("bytes"), "od");
    assert_eq!(counts(&store.counters().puts), [3, 2, 4]);
    assert_eq!(counts(&store.counters().gets), [2, 1, 2]);
    assert_eq!(failing(&store), None);

    faulty.plan([Some(Fault::Refused); 3]);
    assert!(store.size(&name()).await.expect_err("not more often").is_transient());
    assert!(faulty.is_calm());
    assert_eq!(store.size(&name()).await.expect("four"), 4);
    assert_eq!(counts(&store.counters().sizes), [4, 3, 0]);
}

#[tokio::test(start_paused = true)]
async fn does_not_retry_permanent_errors() {
    let (faulty, store) = store();
    assert!(matches!(store.get(&name(), 0..4).await, Err(StoreError::NotFound(_))));
    assert_eq!(counts(&store.counters().gets), [1, 0, 0]);
    assert_eq!(failing(&store), None);
    let start = Instant::now();
    for (fault, says) in [(Fault::Denied, "credentials"), (Fault::NoPlace, "bucket")] {
        faulty.plan([Some(fault)]);
        store.delete(&name()).await.expect_err("for good");
        let (since, error) = failing(&store).expect("somebody has to help");
        assert_eq!(since, start);
        assert!(error.contains(says), "{error}");
        advance(Duration::from_secs(1)).await;
    }
    assert_eq!(counts(&store.counters().deletes), [2, 2, 0]);
    store.list(&name(), None).await.expect("it was not left alone");
    assert_eq!(failing(&store), None);
    assert_eq!(counts(&store.counters().lists), [1, 0, 0]);
}

#[tokio::test]
async fn tells_a_refused_object_from_a_store_that_refuses_all() {
    let ((faulty, store), denied) = (store(), Some(Fault::Denied));
    for object in [name(), Name::owner(), Name::parse("the/newest").expect("a name")] {
        store.put(&object, Bytes::from_static(b"body")).await.expect("stored");
    }
    // The requests are for the object, the owner, if that fails the newest object, and the object again.
    for plan in [&[denied, None, denied][..], &[denied, denied, None, denied]] {
        faulty.plan(plan.repeat(3));
        let errors = [
            store.get(&name(), 0..4).await.err(),
            store.stream(&name(), 0..4).await.err(),
            store.size(&name()).await.err(),
        ];
        assert!(errors.iter().all(|error| matches!(error, Some(StoreError::Unreadable { .. }))), "{errors:?}");
        assert!(faulty.is_calm() && failing(&store).is_none());
    }
    faulty.plan([denied]);
    assert_eq!(store.get(&name(), 0..4).await.expect("the credentials are renewed meanwhile"), "body");
    faulty.plan([denied; 3]);
    assert!(matches!(store.get(&name(), 0..4).await, Err(StoreError::Denied(_))));
    assert!(faulty.is_calm() && failing(&store).is_some());
}

#[tokio::test(start_paused = true)]
async fn pauses_grow_and_follow_the_seed() {
    let took = async |seed: u64| {
        let faulty = Arc::new(FaultStore::new(Arc::new(MemoryStore::default())));
        let options = RetryOptions { tries_max: 8, failures_max: 100, ..OPTIONS };
        let store = RetryingStore::new(faulty.clone(), options, seed);
        faulty.plan([Some(Fault::Refused); 7]);
        let start = Instant::now();
        assert!(matches!(store.size(&name()).await, Err(StoreError::NotFound(_))));
        start.elapsed()
    };
    let (one, same, other) = (took(1).await, took(1).await, took(2).await);
    assert_eq!(one, same);
    assert_ne!(one, other);
    // 100 ms and its doubles, 12.7 s together if all were drawn to the full.
    assert!(one > Duration::from_millis(700) && one < Duration::from_millis(12_700), "{one:?}");
}

#[tokio::test(start_paused = true)]
async fn a_failing_store_gets_breaks() {
    let (faulty, store) = store();
    faulty.plan([Some(Fault::Refused); 4]);
    store.size(&name()).await.expect_err("three tries");
    assert_eq!(failing(&store), None);
    let start = Instant::now();
    store.size(&name()).await.expect_err("the fourth");
    let (since, error) = failing(&store).expect("it is left alone");
    assert_eq!((since, &*error), (start, "busy, said the fault"));

    // No call gets through during a break, then one does; breaks grow up to a limit.
    for (rest, next) in [(1, 2), (2, 3), (3, 3), (3, 3)] {
        advance(Duration::from_secs(rest) - Duration::from_millis(1)).await;
        let tries = counts(&store.counters().sizes)[0];
        let refused = store.size(&name()).now_or_never().expect("at once").expect_err("left alone").to_string();
        assert!(refused.contains("requests pause after this error: busy, said the fault"), "{refused}");
        assert_eq!(counts(&store.counters().sizes)[0], tries);
        advance(Duration::from_millis(1)).await;
        faulty.plan([Some(Fault::Refused)]);
        store.size(&name()).await.expect_err("the probe fails");
        assert_eq!(counts(&store.counters().sizes)[0], tries + 1, "one probe, and then a rest of {next} s");
        assert!(faulty.is_calm());
    }
    assert_eq!(failing(&store).expect("still").0, start);

    advance(Duration::from_secs(3)).await;
    assert!(matches!(store.size(&name()).await, Err(StoreError::NotFound(_))), "an answer");
    assert_eq!(failing(&store), None);
    faulty.plan([Some(Fault::Refused), None]);
    assert!(matches!(store.size(&name()).await, Err(StoreError::NotFound(_))), "it counts from the beginning");
}

#[tokio::test(start_paused = true)]
async fn a_break_of_one_kind_of_calls_spares_the_others() {
    let (faulty, store) = store();
    let (object, body) = (name(), Bytes::from_static(b"body"));
    let call = async |kind| match kind {
        "upload" => store.put(&object, body.clone()).await.map(drop),
        "read" => store.list(&object, None).await.map(drop),
        _ => store.delete(&object).await,
    };
    let kinds = ["upload", "read", "deletion"];

    for broken in kinds {
        faulty.plan([Some(Fault::Refused); 4]);
        call(broken).await.expect_err("three tries");
        call(broken).await.expect_err("the fourth");

        for kind in kinds {
            assert_eq!(call(kind).await.is_err(), kind == broken, "{kind} after a failed {broken}");
        }
        assert_eq!(store.refuses_uploads(), broken == "upload");

        advance(OPTIONS.rest).await;
        call(broken).await.expect("a probe");
        assert!(!store.refuses_uploads() && failing(&store).is_none());
    }
}

/// A store that never answers, or stops in the middle.
#[derive(Debug)]
struct Silent;

impl Store for Silent {
    fn put<'a>(&'a self, _: &'a Name, _: Bytes) -> Answer<'a, Put> {
        Box::pin(std::future::pending())
    }
    fn get<'a>(&'a self, _: &'a Name, _: std::ops::Range<u64>) -> Answer<'a, Bytes> {
        Box::pin(std::future::pending())
    }
    fn stream<'a>(&'a self, _: &'a Name, _: std::ops::Range<u64>) -> Answer<'a, Body<'a>> {
        let begin = stream::once(ready(Ok(Bytes::from_static(b"be"))));
        Box::pin(ready(Ok(begin.chain(stream::pending()).boxed())))
    }
    fn size<'a>(&'a self, _: &'a Name) -> Answer<'a, u64> {
        Box::pin(std::future::pending())
    }
    fn delete<'a>(&'a self, _: &'a Name) -> Answer<'a, ()> {
        Box::pin(std::future::pending())
    }
    fn list<'a>(&'a self, _: &'a Name, _: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        Box::pin(std::future::pending())
    }
}

#[tokio::test(start_paused = true)]
async fn calls_have_a_deadline() {
    let store = RetryingStore::new(Arc::new(Silent), OPTIONS, 7);
    let start = Instant::now();
    let error = store.size(&name()).await.expect_err("silence");
    assert!(error.to_string().contains("no answer within 10 s"), "{error}");
    assert!(start.elapsed() <= OPTIONS.deadline && start.elapsed() > Duration::from_secs(20), "{:?}", start.elapsed());
    // A large body gets more time.
    let start = Instant::now();
    store.put(&name(), vec![0; 60 << 20].into()).await.expect_err("silence");
    assert!(start.elapsed() >= Duration::from_secs(70) && start.elapsed() <= Duration::from_secs(85));
}

#[tokio::test(start_paused = true)]
async fn streamed_reads_have_a_deadline() {
    let store = RetryingStore::new(Arc::new(Silent), OPTIONS, 7);
    let (start, object) = (Instant::now(), name());
    let mut body = store.stream(&object, 0..10 << 20).await.expect("it begins");
    assert_eq!(body.next().await.expect("a piece").expect("bytes"), "be");
    let error = body.next().await.expect("an end").expect_err("silence");
    assert!(error.to_string().contains("no answer within 20 s"), "{error}");
    assert_eq!(start.elapsed(), Duration::from_secs(20), "10 s, and what 10 MiB may take");
    assert!(body.next().await.is_none());
    assert_eq!(counts(&store.counters().gets), [1, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn the_next_call_replaces_a_cancelled_probe() {
    let (faulty, store) = store();
    faulty.plan([Some(Fault::Refused); 4]);
    store.size(&name()).await.expect_err("three tries");
    store.size(&name()).await.expect_err("the fourth");
    advance(OPTIONS.rest).await;
    let probe = store.reads.enter().await.expect("a probe");

    let object = name();
    let mut next = store.size(&object);
    assert!((&mut next).now_or_never().is_none(), "one probe at a time");

    drop(probe);
    assert!(matches!(next.await, Err(StoreError::NotFound(_))), "an answer");
    assert_eq!(failing(&store), None);
}

/// Asks for 32 sizes at once, and cancels the other calls when one fails, as a read does.
async fn fan_out(store: &RetryingStore) -> Result<Vec<u64>, StoreError> {
    let object = name();
    stream::repeat_with(|| store.size(&object)).take(32).buffer_unordered(32).try_collect().await
}

async fn store_with_object() -> (Arc<FaultStore>, RetryingStore) {
    let (faulty, store) = store();
    store.put(&name(), Bytes::from_static(b"body")).await.expect("stored");

    (faulty, store)
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_proceed_while_a_third_is_throttled() {
    let (faulty, store) = store_with_object().await;
    faulty.plan([Some(Fault::Slow), Some(Fault::Slow), Some(Fault::Refused)].repeat(11));

    assert_eq!(fan_out(&store).await.expect("no break"), [4; 32]);
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_end_a_break() {
    let (faulty, store) = store_with_object().await;
    faulty.plan([Some(Fault::Refused); 4]);
    store.size(&name()).await.expect_err("three tries");
    store.size(&name()).await.expect_err("the fourth");
    advance(OPTIONS.rest).await;

    faulty.plan([Some(Fault::Slow)]);
    assert_eq!(fan_out(&store).await.expect("the others wait for the probe"), [4; 32]);
    assert_eq!(failing(&store), None);
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_to_a_silent_store_begin_a_break_after_one_timeout() {
    let store = RetryingStore::new(Arc::new(Silent), OPTIONS, 7);
    let start = Instant::now();

    fan_out(&store).await.expect_err("silence");
    assert_eq!(failing(&store).expect("a break").0, start + OPTIONS.try_timeout);
}

/// Moves some bytes in each second, and then stands still.
async fn moving(bytes: usize, seconds: u32) {
    for _ in 0..seconds {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Movement::current().expect("a request").add(bytes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_ends_only_when_its_bytes_stand_still() {
    let store = RetryingStore::new(Arc::new(MemoryStore::default()), RetryOptions { tries_max: 1, ..OPTIONS }, 7);
    let seconds = async |request: fn() -> Answer<'static, ()>| {
        let start = Instant::now();
        let result = store.call(&store.uploads, &store.counters.puts, 0, || -> Answer<'_, ()> { request() }).await;
        (result.is_ok(), start.elapsed().as_secs())
    };

    assert_eq!(seconds(|| moving(8 << 10, 600).map(Ok).boxed()).await, (true, 600));
    assert_eq!(seconds(|| moving(8 << 10, 60).then(|()| std::future::pending()).boxed()).await, (false, 70));
    assert_eq!(seconds(|| moving(1, 600).map(Ok).boxed()).await, (false, 10));
}
