//! Reads single streams from a backup.

use super::*;
use crate::source::{ExtractError, Extraction};

pub(super) async fn extracted(old: &Old, backup: &Backup, name: &str) -> Result<Vec<Bytes>, ExtractError> {
    let mut records = Vec::new();
    let take = async |_, record| {
        records.push(record);
        Ok::<(), ExtractError>(())
    };
    Extraction::new(backup, |wanted| *wanted == key(name))?.read(&old.store, take).await?;
    Ok(records)
}

#[tokio::test]
async fn a_fork_has_what_it_inherits_from_all_its_sources() {
    let mut old = old().await;
    old.create("grandchild", Some("fork-a"));
    for name in ["a", "fork-a", "grandchild"] {
        old.append(name, &format!("last of {name};"));
    }
    old.delete("a");
    old.pack(1 << 20).await;
    let backup = Backup::read(&old.store, OLD, None).await.expect("it is whole");
    let records = extracted(&old, &backup, "grandchild").await.expect("it is read");
    assert_eq!(records, ["first of a;", "second of a;", "own;", "last of grandchild;"].map(text));
    assert!(Extraction::new(&backup, |wanted| *wanted == key("a")).expect("a plan").streams().is_empty());
}

#[tokio::test]
async fn missing_bytes_and_sources_are_errors() {
    let old = old().await;
    let mut backup = Backup::read(&old.store, OLD, None).await.expect("it is whole");
    backup.groups.values_mut().for_each(|cut| cut.history.objects.retain(|object| object.head.id.first > 2));
    assert!(matches!(extracted(&old, &backup, "a").await, Err(ExtractError::Missing(stream)) if stream == key("a")));
    backup.forget(&key("a"));
    assert!(matches!(extracted(&old, &backup, "fork-a").await, Err(ExtractError::Source(..))));
}
