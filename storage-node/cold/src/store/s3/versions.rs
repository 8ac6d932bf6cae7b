//! The versions that a bucket keeps of deleted objects. A bucket without versioning gets no request about versions, and
//! needs no permission for them.

use std::sync::atomic::Ordering;

use aws_sdk_s3::operation::list_object_versions::ListObjectVersionsOutput;
use aws_sdk_s3::primitives::DateTime;
use bytes::Bytes;

use super::S3Store;
use super::complete::Complete;
use crate::store::{LISTED_MAX, Name, ObjectVersion, Store as _, StoreError, VersionMarker, VersionPage};

const TO_LIST: &str = "listing its versions needs the permission s3:ListBucketVersions";
const TO_DELETE: &str =
    "deleting a version needs the permission s3:DeleteObjectVersion, and the end of any Object Lock";

impl S3Store {
    pub(super) async fn list_versions(
        &self,
        folder: &Name,
        after: Option<&VersionMarker>,
    ) -> Result<VersionPage, StoreError> {
        if !self.has_versioning(folder).await? {
            return Ok(VersionPage::default());
        }

        let list = self.client().list_object_versions().bucket(&self.options.bucket).max_keys(LISTED_MAX as i32);
        let list = list.prefix(format!("{}/", self.key(folder)));
        let list = list.set_key_marker(after.map(|after| after.key.clone()));
        let list = list.set_version_id_marker(after.and_then(|after| after.version.clone()));

        let answer = list.customize().interceptor(Complete::Versions).send().await;
        self.versions_of(&answer.map_err(|error| self.explain_versions(folder, TO_LIST, error))?)
    }

    pub(super) async fn remove_version(&self, version: &ObjectVersion) -> Result<(), StoreError> {
        let delete = self.client().delete_object().bucket(&self.options.bucket).key(self.key(&version.name));
        let delete = delete.version_id(&version.id).customize().interceptor(Complete::Delete);

        match delete.send().await.map_err(|error| self.explain_versions(&version.name, TO_DELETE, error)) {
            Ok(_) | Err(StoreError::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Only a deletion tells that without a further permission. Each folder has its own probe, because other nodes probe, too.
    async fn has_versioning(&self, folder: &Name) -> Result<bool, StoreError> {
        if !self.keeps_versions.load(Ordering::Relaxed) && !self.is_express() {
            let probe = Name::parse(format!("probes/{folder}")).expect("invariant: names of folders are short");
            self.put(&probe, Bytes::new()).await?;
            self.delete(&probe).await?;
        }
        Ok(self.keeps_versions.load(Ordering::Relaxed))
    }

    fn versions_of(&self, answer: &ListObjectVersionsOutput) -> Result<VersionPage, StoreError> {
        let broken = |what: &str| StoreError::Unavailable(format!("a listing of versions {what}"));
        let contents =
            answer.versions().iter().map(|it| (it.key(), it.version_id(), it.last_modified(), it.is_latest(), false));
        let markers = answer
            .delete_markers()
            .iter()
            .map(|it| (it.key(), it.version_id(), it.last_modified(), it.is_latest(), true));

        let mut versions = Vec::new();
        for (key, id, written, is_latest, is_marker) in contents.chain(markers) {
            let (Some(key), Some(id), Some(written), Some(is_latest)) =
                (key, id, written.map(DateTime::secs), is_latest)
            else {
                return Err(broken("lacks a part of an entry"));
            };
            let version = |name| ObjectVersion { name, id: id.to_owned(), written, is_latest, is_marker };
            versions.extend(self.name(key).map(version));
        }

        if !answer.is_truncated().ok_or_else(|| broken("lacks IsTruncated"))? {
            return Ok(VersionPage { versions, next: None });
        }
        let key = answer.next_key_marker().ok_or_else(|| broken("has no next page"))?.to_owned();
        let version = answer.next_version_id_marker().filter(|id| !id.is_empty()).map(str::to_owned);
        Ok(VersionPage { versions, next: Some(VersionMarker { key, version }) })
    }
}
