//! Registers in a log in memory, whose calls take random times and can fail.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use tokio::time::sleep;
use ursula_protocol::fold::FoldTable;
use ursula_webhooks::{KeyRing, Secret};

use super::*;

/// A log. Clones share it.
#[derive(Clone)]
pub(crate) struct MemoryLog(Arc<Mutex<Memory>>);

struct Memory {
    /// Everything that was written, if the log exists.
    stored: Option<Vec<u8>>,
    earliest: usize,
    /// The object store has lost the bytes before this.
    lost_until: usize,
    random: StdRng,
    /// The probability that a call fails before it has an effect, and that its reply is lost.
    failures: f64,
}

impl MemoryLog {
    pub(crate) fn new(seed: u64) -> MemoryLog {
        let memory =
            Memory { stored: None, earliest: 0, lost_until: 0, random: StdRng::seed_from_u64(seed), failures: 0.0 };
        MemoryLog(Arc::new(Mutex::new(memory)))
    }

    pub(crate) fn fail(&self, probability: f64) {
        self.0.lock().failures = probability;
    }

    /// The number of bytes that were ever written.
    pub(crate) fn written(&self) -> usize {
        self.0.lock().stored.as_ref().map_or(0, Vec::len)
    }

    pub(crate) fn lose(&self, until: usize) {
        self.0.lock().lost_until = until;
    }

    async fn call<T>(&self, effect: impl FnOnce(&mut Memory) -> Result<T, Error>) -> Result<T, Error> {
        let travel = || async {
            let (millis, fails) = {
                let Memory { random, failures, .. } = &mut *self.0.lock();
                (random.random_range(0..10), random.random_bool(*failures))
            };
            sleep(Duration::from_millis(millis)).await;
            fails
        };
        if travel().await {
            return Err(Error::Unavailable);
        }
        let result = effect(&mut self.0.lock());
        if travel().await { Err(Error::OutcomeUnknown) } else { result }
    }
}

impl Log for MemoryLog {
    fn name(&self) -> String {
        "memory".to_owned()
    }

    async fn create(&self, stored: Vec<u8>, _: Option<u64>) -> Result<(bool, Offset), Error> {
        self.call(|log| Ok((log.stored.is_none(), Offset(log.stored.get_or_insert(stored).len() as u64)))).await
    }

    async fn read(&self, after: Option<Offset>) -> Result<LogPart, Error> {
        self.call(|log| {
            let stored = log.stored.as_ref().ok_or(Error::StreamNotFound)?;
            let from = after.unwrap_or(Offset(log.earliest as u64));
            if from.0 < log.earliest as u64 {
                return Err(Error::OffsetGone { earliest: Offset(log.earliest as u64).into(), snapshot: None });
            }
            if from.0 < log.lost_until as u64 {
                return Err(Error::HistoryDamaged {
                    from: from.into(),
                    until: Offset(log.lost_until as u64).into(),
                    is_lost: false,
                });
            }
            Ok(LogPart { stored: stored[from.0 as usize..].to_vec(), next: Offset(stored.len() as u64) })
        })
        .await
    }

    async fn append(&self, record: Vec<u8>, expected: Offset) -> Result<Offset, Error> {
        self.call(|log| {
            let stored = log.stored.as_mut().ok_or(Error::StreamNotFound)?;
            let tail = Offset(stored.len() as u64);
            if tail != expected {
                return Err(Error::OffsetMismatch { tail: tail.into() });
            }
            stored.extend(record);
            Ok(Offset(stored.len() as u64))
        })
        .await
    }

    async fn trim(&self, to: Offset) -> Result<(), Error> {
        self.call(|log| {
            log.earliest = log.earliest.max(to.0 as usize);
            Ok(())
        })
        .await
    }
}

impl Record for Vec<u32> {
    fn parse(message: &[u8]) -> Result<Option<Self>, Error> {
        Ok(serde_json::from_slice(message).ok())
    }

    fn message(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_updates_are_applied_once_or_fail() {
    for seed in 0..100 {
        let log = MemoryLog::new(seed);
        log.fail(if seed % 2 == 0 { 0.0 } else { 0.03 });
        let register = &Register::<Vec<u32>, _>::new(log.clone(), (seed % 3 == 0).then_some(4096));
        let push = |number: u32| async move {
            let change = |old: Option<Vec<u32>>| Ok::<_, Error>(([old.unwrap_or_default(), vec![number]].concat(), ()));
            register.update(change).await
        };
        let results = join_all((0..12).map(push)).await;
        log.fail(0.0);
        let last = register.read().await.unwrap().unwrap().value;
        for (number, result) in (0..).zip(results) {
            let count = last.iter().filter(|other| **other == number).count();
            match result {
                Ok((value, ())) => assert!(count == 1 && last.starts_with(&value), "{seed}: {value:?} in {last:?}"),
                Err(Error::OutcomeUnknown) if seed % 2 == 1 => assert!(count <= 1, "{seed}: {number} in {last:?}"),
                Err(error) => assert_eq!((error, count, seed % 2), (Error::Unavailable, 0, 1), "{seed}"),
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn keeps_only_the_last_value_and_writes_only_changes() {
    let log = MemoryLog::new(1);
    let register = Register::<Vec<u32>, _>::new(log.clone(), None);
    assert_eq!(register.read().await, Ok(None));
    for value in [[1, 2], [3, 4], [3, 4]] {
        register.update(|_| Ok::<_, Error>((value.to_vec(), ()))).await.unwrap();
    }
    assert_eq!((log.read(None).await.unwrap().stored, log.written()), (b"[3,4],".to_vec(), 12));
}

#[tokio::test(start_paused = true)]
async fn gives_up_after_many_conflicts() {
    assert_eq!(compare_and_swap(|| async { Ok(None::<()>) }).await, Err(Error::Overloaded));
}

#[tokio::test(start_paused = true)]
async fn skips_messages_that_are_no_values() {
    const WAKE: &str = r#"{"type":"wake","stream":"a","generation":1},"#;
    async fn value<T: Record>(stored: String) -> Result<T, Error> {
        let log = MemoryLog::new(1);
        log.create(stored.into(), None).await.unwrap();
        Ok(Register::<T, _>::new(log, None).read().await?.unwrap().value)
    }
    assert_eq!(value(format!("[1],{WAKE}[2],{WAKE}{WAKE}")).await, Ok(vec![2_u32]));

    let table = r#"{"folds":[{"name":"n","prefix":"","version":"count"}]},"#;
    let folds = |table: FoldTable| table.folds.len();
    assert_eq!(value(format!("{table}{WAKE}")).await.map(folds), Ok(1));
    assert_eq!(value(format!(r#"{table}{{"folds":2}},"#)).await.map(folds), Err(Error::UpgradePending));

    let keys = KeyRing::new(Secret::generate().unwrap(), ursula_common::Millis(0)).to_json();
    let json = |ring: Option<KeyRing>| ring.map(|ring| ring.to_json());
    assert_eq!(value(format!("{keys},{WAKE}")).await.map(json), Ok(Some(keys)));
    assert_eq!(value(WAKE.to_owned()).await.map(json), Ok(None));
}

/// The register of one gateway. It keeps earlier values.
fn numbers(log: &MemoryLog) -> Register<Vec<u32>, MemoryLog> {
    Register::new(log.clone(), Some(4096))
}

async fn set(register: &Register<Vec<u32>, MemoryLog>, number: u32) {
    register.update(|_| Ok::<_, Error>((vec![number], ()))).await.unwrap();
}

async fn value_of(register: &Register<Vec<u32>, MemoryLog>) -> Result<Vec<u32>, Error> {
    Ok(register.read().await?.expect("it exists").value)
}

#[tokio::test(start_paused = true)]
async fn does_without_lost_earlier_values_and_trims_them() {
    let log = MemoryLog::new(1);
    set(&numbers(&log), 1).await;
    log.lose(log.written());
    log.append(b"[2],".to_vec(), Offset(4)).await.unwrap();

    assert_eq!(value_of(&numbers(&log)).await, Ok(vec![2]));
    assert_eq!(log.read(None).await.unwrap().stored, b"[2],");
}

#[tokio::test(start_paused = true)]
async fn only_a_gateway_that_remembers_the_lost_value_writes_it_again() {
    let log = MemoryLog::new(1);
    let (outdated, current) = (numbers(&log), numbers(&log));
    set(&outdated, 1).await;
    set(&current, 2).await;
    log.lose(log.written());

    assert_eq!(
        value_of(&outdated).await,
        Err(Error::HistoryDamaged { from: Offset(0).into(), until: Offset(8).into(), is_lost: false })
    );
    assert_eq!(value_of(&current).await, Ok(vec![2]));
    assert_eq!(value_of(&outdated).await, Ok(vec![2]));
    assert_eq!(log.read(None).await.unwrap().stored, b"[2],");
}

#[tokio::test(start_paused = true)]
async fn gateways_that_start_again_at_once_agree_on_one_value() {
    for seed in 0..100 {
        let log = MemoryLog::new(seed);
        set(&numbers(&log), 0).await;
        log.lose(log.written());
        log.fail(if seed % 2 == 0 { 0.0 } else { 0.1 });
        let recover = async |number: u32| {
            let register = numbers(&log);
            loop {
                match value_of(&register).await {
                    Ok(value) => return value,
                    Err(Error::HistoryDamaged { until, .. }) => {
                        drop(register.start_again(until.at, &vec![number]).await)
                    }
                    Err(_) => {}
                }
            }
        };

        let values = join_all((1..=5).map(recover)).await;
        log.fail(0.0);
        assert!(values.iter().all(|value| *value == values[0]) && values[0] != [0], "{seed}: {values:?}");
        assert_eq!(value_of(&numbers(&log)).await.as_ref(), Ok(&values[0]), "{seed}");
        assert_eq!((log.read(None).await.unwrap().stored.len(), log.written()), (4, 8), "{seed}");
    }
}
