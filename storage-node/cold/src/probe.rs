//! Finds out whether a store does what Ursula relies on, with one small object below `probes/`. Must not touch other objects.

use bytes::Bytes;

use crate::store::{Name, Put, Store, StoreError, list_all};

const CONTENT: &[u8] = b"a probe of Ursula, which can be deleted\n";
/// One wrong response does not make a store unsuitable.
const TRIES: u64 = 3;

/// What a store can do beside storing, reading and listing objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Abilities {
    /// Whether it refuses to overwrite an object, if a request asks for that.
    pub has_conditions: bool,
    /// Whether a listing has a new object at once.
    pub lists_at_once: bool,
    /// Whether it deletes objects, or why not.
    pub deletion: Result<(), String>,
    /// Whether it keeps versions of deleted objects, or why those cannot be deleted.
    pub versions: Result<bool, String>,
}

impl Abilities {
    /// A sentence for each lack that an operator must mend.
    pub fn problems(&self) -> impl Iterator<Item = String> {
        let deletion = self.deletion.as_ref().err().map(|why| format!("deleted data stays in the store: {why}"));
        let versions = self.versions.as_ref().err().map(|why| format!("erasures stay pending: {why}"));
        let is_contestable = !self.has_conditions && !self.lists_at_once;
        let claims = is_contestable.then(|| {
            "two clusters that begin at the same time can both claim the store: it ignores If-None-Match, and its listings lag"
                .to_owned()
        });

        [deletion, versions, claims].into_iter().flatten()
    }
}

/// Probes a store. The random number makes the name of the object unique.
///
/// # Errors
/// Those of the store; [`StoreError::Foreign`] if it is unsuitable.
pub async fn probe(store: &dyn Store, random: u64) -> Result<Abilities, StoreError> {
    let mut tries = 0;
    loop {
        let probed = Probe::new(store, random.wrapping_add(tries)).run().await;
        tries += 1;

        let is_doubtful = match &probed {
            Ok(abilities) => !abilities.lists_at_once,
            Err(error) => matches!(error, StoreError::Foreign(_)),
        };
        if !is_doubtful || tries == TRIES {
            return probed;
        }
    }
}

struct Probe<'a> {
    store: &'a dyn Store,
    folder: Name,
    name: Name,
}

impl Probe<'_> {
    fn new(store: &dyn Store, random: u64) -> Probe<'_> {
        let name = |text: String| Name::parse(text).expect("invariant: it is a name");
        let folder = name(format!("probes/{random:016x}"));

        Probe { store, name: name(format!("{folder}/object")), folder }
    }

    async fn run(&self) -> Result<Abilities, StoreError> {
        self.put().await?;
        let used = self.use_object().await;

        let deletion = unless_retained(self.store.delete(&self.name).await);
        let (has_conditions, lists_at_once) = used?;
        let deletion = deletion?;

        let versions = if deletion.is_ok() { unless_retained(self.delete_versions().await)? } else { Ok(false) };
        Ok(Abilities { has_conditions, lists_at_once, deletion, versions })
    }

    async fn put(&self) -> Result<Put, StoreError> {
        self.store.put(&self.name, Bytes::from_static(CONTENT)).await
    }

    /// Returns whether the store has conditions, and whether it lists the object.
    async fn use_object(&self) -> Result<(bool, bool), StoreError> {
        let bytes = CONTENT.len() as u64;
        expect(self.store.get(&self.name, 2..7).await, |part| *part == CONTENT[2..7], "a range")?;
        expect(self.store.size(&self.name).await, |size| *size == bytes, "the size")?;

        let listed = list_all(self.store, &self.folder).await?;
        let is_listed = listed.iter().any(|listed| listed.name == self.name && listed.bytes == bytes);
        Ok((self.put().await? == Put::Exists, is_listed))
    }

    /// Returns whether the deleted object had versions.
    async fn delete_versions(&self) -> Result<bool, StoreError> {
        let versions = self.store.versions(&self.folder, None).await?.versions;
        for version in &versions {
            self.store.delete_version(version).await?;
        }
        Ok(!versions.is_empty())
    }
}

fn expect<T>(answer: Result<T, StoreError>, is_right: impl Fn(&T) -> bool, what: &str) -> Result<(), StoreError> {
    match answer {
        Ok(answer) if is_right(&answer) => Ok(()),
        Err(error) if error.defective().is_none() => Err(error),
        Ok(_) | Err(_) => Err(StoreError::Foreign(format!(
            "the object store is unsuitable: it does not return {what} of an object that it has just stored"
        ))),
    }
}

/// Tells a refusal, which is a finding, from a failure of the store.
fn unless_retained<T>(answer: Result<T, StoreError>) -> Result<Result<T, String>, StoreError> {
    match answer {
        Err(StoreError::Retained { reason, .. } | StoreError::Denied(reason)) => Ok(Err(reason)),
        answer => answer.map(Ok),
    }
}

#[cfg(test)]
mod tests;
