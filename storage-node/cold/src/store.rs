//! The interface to object stores. Implementations must not retry and must not hold state.
//!
//! Objects are written once and never changed. Nothing depends on the order in which a store shows writes: a listing
//! can be stale, and readers know the names of their objects.

mod directory;
#[cfg(any(test, feature = "fault"))]
pub mod fault;
mod memory;
mod movement;
#[cfg(feature = "s3")]
mod s3;
mod s3_options;
mod versions;

#[cfg(test)]
pub(crate) mod tests;

use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::{self, BoxStream, StreamExt as _};

pub use directory::DirectoryStore;
pub use memory::MemoryStore;
pub(crate) use movement::Movement;
#[cfg(feature = "s3")]
pub use s3::S3Store;
pub use s3_options::{Encryption, S3Options};
pub use versions::{DeletedObjects, ObjectVersion, VersionMarker, VersionPage};

/// A future result.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// A stream of chunks.
pub type Body<'a> = BoxStream<'a, Result<Bytes, StoreError>>;

/// An object store.
pub trait Store: fmt::Debug + Send + Sync {
    /// Stores an object under an unused name.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] leaves open whether the object is there.
    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put>;

    /// Returns exactly the bytes of a range, which is not empty.
    ///
    /// # Errors
    /// [`StoreError::NotFound`]; [`StoreError::Damaged`] if the object ends before the range does.
    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes>;

    /// Returns the same bytes as a stream of chunks, for ranges that need not be in memory at once. The chunks have
    /// the whole range, or the last one is an error.
    ///
    /// # Errors
    /// Like [`Store::get`], at the beginning or after some chunks.
    fn stream<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Body<'a>> {
        Box::pin(async move {
            let bytes = self.get(name, range).await?;
            Ok(stream::once(ready(Ok(bytes))).boxed())
        })
    }

    /// The size of an object in bytes.
    ///
    /// # Errors
    /// [`StoreError::NotFound`].
    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64>;

    /// Deletes an object; succeeds if there is none.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] leaves open whether the object is there.
    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()>;

    /// A page of the versions of the objects below a folder; none if the store has no versioning.
    ///
    /// # Errors
    /// [`StoreError::Retained`] if the store refuses to list them.
    fn versions<'a>(&'a self, _folder: &'a Name, _after: Option<&'a VersionMarker>) -> Answer<'a, VersionPage> {
        Box::pin(ready(Ok(VersionPage::default())))
    }

    /// Deletes a version for good; succeeds if there is none.
    ///
    /// # Errors
    /// [`StoreError::Retained`] if the store refuses that.
    fn delete_version<'a>(&'a self, _version: &'a ObjectVersion) -> Answer<'a, ()> {
        Box::pin(ready(Ok(())))
    }

    /// Up to 1,000 objects below a folder with names after `after`, sorted by name. An empty result is the end.
    /// Recent writes can be missing and recent deletions still listed. Not every store sorts; there [`list_all`] is
    /// cheaper.
    ///
    /// # Errors
    /// An empty folder is no error.
    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>>;

    /// A page of the objects below a folder, in any order. Only a page without [`Page::next`] is the last; other
    /// pages can be empty.
    ///
    /// # Errors
    /// Like [`Store::list`].
    fn page<'a>(&'a self, folder: &'a Name, next: Option<&'a Next>) -> Answer<'a, Page> {
        Box::pin(async move {
            let after = match next {
                None => None,
                Some(Next::After(name)) => Some(name),
                Some(Next::Token(token)) => {
                    return Err(StoreError::Unavailable(format!("the token {token:?} is not of this store")));
                }
            };
            let listed = self.list(folder, after).await?;
            let next = listed.last().map(|last| Next::After(last.name.clone()));
            Ok(Page { listed, next })
        })
    }
}

/// All objects below a folder, sorted by name.
///
/// # Errors
/// Those of the store.
pub async fn list_all(store: &dyn Store, folder: &Name) -> Result<Vec<Listed>, StoreError> {
    list_after(store, folder, None).await
}

/// The same from a name on. A store that sorts lists no earlier ones.
pub(crate) async fn list_after(
    store: &dyn Store,
    folder: &Name,
    after: Option<Name>,
) -> Result<Vec<Listed>, StoreError> {
    let mut all: Vec<Listed> = Vec::new();
    let mut next = after.clone().map(Next::After);
    loop {
        let page = store.page(folder, next.as_ref()).await?;
        all.extend(page.listed);
        if page.next.is_none() {
            break;
        }
        if page.next == next {
            return Err(StoreError::Unavailable(format!("its listing of {folder} does not go on")));
        }
        next = page.next;
    }

    all.retain(|listed| after.as_ref().is_none_or(|after| listed.name > *after));
    all.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    // A store that does not sort can list an object twice during writes.
    all.dedup_by(|a, b| a.name == b.name);
    Ok(all)
}

/// The most objects in one result of [`Store::list`] and [`Store::page`].
pub const LISTED_MAX: usize = 1000;

/// A part of a listing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// Objects, in any order.
    pub listed: Vec<Listed>,
    /// The next page; `None` at the end.
    pub next: Option<Next>,
}

/// The position of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// After this name, in stores that sort.
    After(Name),
    /// At a continuation token of the store.
    Token(String),
}

/// The result of [`Store::put`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Put {
    /// The object is stored.
    Stored,
    /// An object with this name exists and was not changed.
    Exists,
}

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Its name.
    pub name: Name,
    /// Its length in bytes.
    pub bytes: u64,
}

/// The name of an object or of a folder: segments of `a-z`, `0-9`, `.`, `_` and `-`, separated by `/`. Such names are
/// valid in every store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(String);

impl Name {
    /// The longest name in bytes; S3 allows 1,024.
    pub const BYTES_MAX: usize = 512;

    /// Parses a name.
    ///
    /// # Errors
    /// If the text is not a valid name.
    pub fn parse(text: impl Into<String>) -> Result<Name, NameError> {
        let text = text.into();
        let fits = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
        let is_part = |part: &str| !part.is_empty() && !part.starts_with('.') && part.bytes().all(fits);
        match text.len() <= Name::BYTES_MAX && text.split('/').all(is_part) {
            true => Ok(Name(text)),
            false => Err(NameError(text)),
        }
    }

    /// The object that names the owner of a store. Every store in use has it.
    pub fn owner() -> Name {
        Name("cluster".to_owned())
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the object is below a folder.
    pub fn is_below(&self, folder: &Name) -> bool {
        self.0.strip_prefix(&folder.0).is_some_and(|rest| rest.starts_with('/'))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// An invalid name.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a valid object name: use segments of a-z, 0-9, '.', '_' and '-', separated by '/'")]
pub struct NameError(String);

/// The message about an archived object.
pub(crate) const ARCHIVED: &str =
    "was archived by the store: restore it there, and exclude packs from lifecycle rules that archive";

/// The message about an object that the store refuses.
pub(crate) const UNREADABLE: &str = "cannot be read, although other objects can";

/// An error of a store.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// The object does not exist.
    #[error("object {0} is not there")]
    NotFound(Name),
    /// The store is busy, unreachable or failing: a retry can succeed.
    #[error("the object store fails: {0}")]
    Unavailable(String),
    /// Wrong or expired credentials, or missing permissions.
    #[error("the object store refuses access: {0}; check the credentials and their permissions")]
    Denied(String),
    /// The bucket or directory does not exist.
    #[error("{0}; create it, or correct its name in the settings")]
    NoPlace(String),
    /// The place belongs to another system, or the settings do not match the store. The text says what to do.
    #[error("{0}")]
    Foreign(String),
    /// The object is archived and cannot be read.
    #[error("object {0} {ARCHIVED}")]
    Archived(Name),
    /// The store refuses this object although it gives others, as when its key of encryption is retired.
    #[error("object {name} {UNREADABLE}: {reason}")]
    Unreadable {
        /// The object.
        name: Name,
        /// The reason from the store.
        reason: String,
    },
    /// The store does not delete the object now, and may do so later.
    #[error("the object store keeps {name}: {reason}")]
    Retained {
        /// The object.
        name: Name,
        /// The reason from the store.
        reason: String,
    },
    /// The object differs from what was stored.
    #[error("object {name} is damaged: {reason}")]
    Damaged {
        /// The object.
        name: Name,
        /// The damage.
        reason: String,
    },
    /// The object is intact, and has a gap in place of these bytes.
    #[error("object {0} has a gap, because an operator has accepted the loss of these bytes")]
    Lost(Name),
}

impl StoreError {
    /// Whether a retry can succeed without an operator.
    pub fn is_transient(&self) -> bool {
        matches!(self, StoreError::Unavailable(_))
    }

    /// The object that a working store cannot give; `None` if the error says nothing about an object's content.
    pub fn defective(&self) -> Option<&Name> {
        match self {
            StoreError::NotFound(name)
            | StoreError::Archived(name)
            | StoreError::Unreadable { name, .. }
            | StoreError::Damaged { name, .. } => Some(name),
            StoreError::Unavailable(_)
            | StoreError::Denied(_)
            | StoreError::NoPlace(_)
            | StoreError::Foreign(_)
            | StoreError::Retained { .. }
            | StoreError::Lost(_) => None,
        }
    }
}
