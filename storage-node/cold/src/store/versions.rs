//! What a store with versioning keeps of deleted objects. Must never offer a version of an object that exists.

use super::{Name, Store, StoreError};

/// A version of an object, or the marker of its deletion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectVersion {
    /// The object.
    pub name: Name,
    /// Tells it from other versions of the object.
    pub id: String,
    /// When it was written, in seconds since 1970 by the clock of the store.
    pub written: i64,
    /// Whether it is the newest entry of its object.
    pub is_latest: bool,
    /// Whether it marks a deletion, and has no content.
    pub is_marker: bool,
}

/// A part of a listing of versions. The entries of one object can span pages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VersionPage {
    /// Versions and markers, in any order.
    pub versions: Vec<ObjectVersion>,
    /// The next page; `None` at the end.
    pub next: Option<VersionMarker>,
}

/// The position of a page of versions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionMarker {
    pub(super) key: String,
    pub(super) version: Option<String>,
}

/// Lists the deleted objects below a folder that have left versions or markers, a page at a time.
#[derive(Debug)]
pub struct DeletedObjects {
    folder: Name,
    next: Option<VersionMarker>,
    has_ended: bool,
    /// The entries of the last object of a page, which the next page may continue.
    unfinished: Vec<ObjectVersion>,
}

impl DeletedObjects {
    /// Begins a listing.
    pub fn below(folder: Name) -> DeletedObjects {
        DeletedObjects { folder, next: None, has_ended: false, unfinished: Vec::new() }
    }

    /// The next objects, each as all its entries, with the latest one last. So deleting them in this order never brings the object
    /// back. `None` at the end.
    ///
    /// # Errors
    /// Those of [`Store::versions`].
    pub async fn next_page(&mut self, store: &dyn Store) -> Result<Option<Vec<Vec<ObjectVersion>>>, StoreError> {
        if self.has_ended {
            return Ok(None);
        }
        let page = store.versions(&self.folder, self.next.as_ref()).await?;
        if page.next.is_some() && page.next == self.next {
            return Err(StoreError::Unavailable(format!("its listing of versions in {} does not go on", self.folder)));
        }
        self.has_ended = page.next.is_none();
        self.next = page.next;

        let mut entries = [std::mem::take(&mut self.unfinished), page.versions].concat();
        entries.sort_by(|a, b| (&a.name, a.is_latest).cmp(&(&b.name, b.is_latest)));
        let mut objects: Vec<Vec<ObjectVersion>> =
            entries.chunk_by(|a, b| a.name == b.name).map(<[_]>::to_vec).collect();
        if !self.has_ended {
            self.unfinished = objects.pop().unwrap_or_default();
        }

        objects.retain(|entries| entries.iter().all(|entry| entry.is_marker || !entry.is_latest));
        Ok(Some(objects))
    }
}
