//! Versioning of the bucket: a deletion keeps the content of its object, and leaves a marker. Names are never reused, so an
//! object has at most one version with content.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use http::{Method, Request, Response, StatusCode};
use s3s::{Body, HttpResponse};

use crate::S3;
use crate::faults::failure;

/// Entries of a page. An odd number, so that the entries of an object span pages.
const PAGE_ENTRIES: usize = 3;
/// The ids of the two entries of a deleted object, in the order of a listing.
const MARKER: &str = "a-marker";
const VERSION: &str = "content";

/// What the bucket does with deleted objects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Versioning {
    /// It keeps nothing.
    #[default]
    Off,
    /// It keeps versions, which a client may list and delete.
    On,
    /// The same, but a listing of versions gets 403.
    WithoutListing,
    /// The same, but the deletion of a version gets 403.
    WithoutDeletion,
}

/// The versions of deleted objects.
#[derive(Debug)]
pub struct Versions {
    bucket: PathBuf,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    versioning: Versioning,
    /// The content of each key and id.
    entries: BTreeMap<(String, String), Vec<u8>>,
}

impl Versions {
    pub(crate) fn of(bucket: PathBuf) -> Versions {
        Versions { bucket, inner: Mutex::default() }
    }

    /// Applies to later requests.
    pub fn set(&self, versioning: Versioning) {
        self.inner().versioning = versioning;
    }

    /// The keys and contents of deleted objects.
    pub fn kept(&self) -> Vec<(String, Vec<u8>)> {
        let inner = self.inner();
        let versions = inner.entries.iter().filter(|((_, id), _)| id == VERSION);
        versions.map(|((key, _), content)| (key.clone(), content.clone())).collect()
    }

    /// Deletes an object, as a client does.
    pub fn delete(&self, key: &str) {
        let (mut inner, file) = (self.inner(), self.bucket.join(key));

        inner.entries.insert((key.to_owned(), MARKER.to_owned()), Vec::new());
        if let Ok(content) = fs::read(&file) {
            inner.entries.insert((key.to_owned(), VERSION.to_owned()), content);
            drop(fs::remove_file(file));
        }
    }

    /// The response to a request that versioning changes.
    pub(crate) fn answer<B>(&self, request: &Request<B>) -> Option<HttpResponse> {
        let versioning = Some(self.inner().versioning).filter(|versioning| *versioning != Versioning::Off)?;
        let key = request.uri().path().strip_prefix(&format!("/{}/", S3::BUCKET)).unwrap_or_default();

        let pairs = request.uri().query().unwrap_or_default().split('&');
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let query: BTreeMap<&str, String> = pairs.map(|(name, value)| (name, value.replace("%2F", "/"))).collect();

        let denied = || failure(StatusCode::FORBIDDEN, "AccessDenied");
        let deleted = || Response::builder().status(StatusCode::NO_CONTENT);
        match (request.method(), query.get("versionId")) {
            (&Method::GET, _) if !query.contains_key("versions") => None,
            (&Method::GET, _) if versioning == Versioning::WithoutListing => Some(denied()),
            (&Method::GET, _) => Some(Response::new(Body::from(self.page(&query)))),
            (&Method::DELETE, Some(_)) if versioning == Versioning::WithoutDeletion => Some(denied()),
            (&Method::DELETE, Some(id)) => {
                self.delete_version(key, id);
                deleted().body(Body::empty()).ok()
            }
            (&Method::DELETE, None) => {
                self.delete(key);
                deleted().header("x-amz-delete-marker", "true").body(Body::empty()).ok()
            }
            _ => None,
        }
    }

    /// Without its marker, an object is back.
    fn delete_version(&self, key: &str, id: &str) {
        let mut inner = self.inner();
        inner.entries.remove(&(key.to_owned(), id.to_owned()));

        if let Some(content) = inner.entries.remove(&(key.to_owned(), VERSION.to_owned())) {
            drop(fs::write(self.bucket.join(key), content));
        }
    }

    /// Lists only the entries of deleted objects.
    fn page(&self, query: &BTreeMap<&str, String>) -> String {
        let [prefix, key, id] =
            ["prefix", "key-marker", "version-id-marker"].map(|name| query.get(name).cloned().unwrap_or_default());
        let (inner, after) = (self.inner(), (key, id));
        let listed = inner.entries.keys().filter(|entry| **entry > after && entry.0.starts_with(&prefix));
        let listed: Vec<_> = listed.take(PAGE_ENTRIES).collect();

        let entry = |(key, id): &&(String, String)| {
            let (kind, is_latest) = if id == MARKER { ("DeleteMarker", true) } else { ("Version", false) };
            format!(
                "<{kind}><Key>{key}</Key><VersionId>{id}</VersionId><IsLatest>{is_latest}</IsLatest>\
                 <LastModified>2030-01-31T12:00:00.000Z</LastModified></{kind}>"
            )
        };
        let next = match listed.get(PAGE_ENTRIES - 1) {
            Some((key, id)) => format!(
                "<IsTruncated>true</IsTruncated><NextKeyMarker>{key}</NextKeyMarker>\
                 <NextVersionIdMarker>{id}</NextVersionIdMarker>"
            ),
            None => "<IsTruncated>false</IsTruncated>".to_owned(),
        };
        let entries: String = listed.iter().map(entry).collect();
        format!("<?xml version=\"1.0\"?><ListVersionsResult>{next}{entries}</ListVersionsResult>")
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
