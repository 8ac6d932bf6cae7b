//! Objects in S3 or a compatible server. Only this file and those below it use the SDK.

mod complete;
mod connect;
mod explain;
mod transport;
mod versions;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aws_sdk_s3::Client;
use aws_sdk_s3::config::http::HttpResponse;
use aws_sdk_s3::operation::get_object::GetObjectOutput;
use aws_sdk_s3::operation::list_objects_v2::ListObjectsV2Output;
use aws_sdk_s3::operation::put_object::builders::PutObjectFluentBuilder;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::ServerSideEncryption;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use md5::{Digest as _, Md5};
use parking_lot::RwLock;
use ursula_common::watched::Watched;

use super::memory::ends_early;
use super::{
    Answer, Body, Encryption, LISTED_MAX, Listed, Name, Next, ObjectVersion, Page, Put, S3Options, Store, StoreError,
    VersionMarker, VersionPage,
};
use complete::Complete;
use explain::Failure;

/// The end of the names of S3 Express buckets.
const EXPRESS: &str = "--x-s3";

/// A store in one bucket.
pub struct S3Store {
    /// Replaced when the credentials change.
    client: Arc<RwLock<Client>>,
    /// Kept, so that they are watched.
    _profile_files: Arc<Watched<()>>,
    options: S3Options,
    /// Whether the server has refused `If-None-Match`.
    unconditional: AtomicBool,
    /// Whether a deletion has only added a delete marker.
    keeps_versions: AtomicBool,
}

impl fmt::Debug for S3Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Store").field("options", &self.options).finish_non_exhaustive()
    }
}

impl S3Store {
    fn client(&self) -> Client {
        self.client.read().clone()
    }

    fn is_express(&self) -> bool {
        self.options.bucket.ends_with(EXPRESS)
    }

    fn key(&self, name: &Name) -> String {
        match &self.options.prefix {
            Some(prefix) => format!("{prefix}/{name}"),
            None => name.to_string(),
        }
    }

    fn name(&self, key: &str) -> Option<Name> {
        let name = match &self.options.prefix {
            Some(prefix) => key.strip_prefix(prefix.as_str())?.strip_prefix('/')?,
            None => key,
        };
        Name::parse(name).ok()
    }

    fn encrypt(&self, put: PutObjectFluentBuilder) -> PutObjectFluentBuilder {
        match &self.options.encryption {
            Encryption::OfBucket => put,
            Encryption::S3 => put.server_side_encryption(ServerSideEncryption::Aes256),
            Encryption::Kms(key) => {
                put.server_side_encryption(ServerSideEncryption::AwsKms).set_ssekms_key_id(key.clone())
            }
        }
    }

    /// Stores an object; overwrites an existing one if there is no condition.
    async fn put_once(&self, name: &Name, body: Bytes, is_conditional: bool) -> Result<(), Failure> {
        let put = self.client().put_object().bucket(&self.options.bucket).key(self.key(name));
        let put = put.set_if_none_match(is_conditional.then(|| "*".to_owned()));
        // Buckets with Object Lock require it; S3 Express does not support it.
        let put = put.set_content_md5((!self.is_express()).then(|| STANDARD.encode(Md5::digest(&body))));
        let put = self.encrypt(put.body(ByteStream::from(body)));
        put.customize().interceptor(Complete::Put).send().await.map(drop).map_err(|error| self.explain(name, error))
    }

    /// The error for a response with other bytes than a range. Only the size of the object tells damage from a broken response.
    async fn misfit(&self, name: &Name, range: &Range<u64>) -> StoreError {
        match self.size(name).await {
            Ok(bytes) if bytes < range.end => ends_early(name, bytes, range),
            Ok(_) => StoreError::Unavailable(format!("a response has other bytes of {name} than the requested range")),
            Err(error) => error,
        }
    }

    /// The objects of a page, without foreign ones, and the position of the next page.
    fn page_of(&self, answer: &ListObjectsV2Output) -> Result<Page, StoreError> {
        let broken = |what: &str| StoreError::Unavailable(format!("a listing {what}"));
        let objects = answer.contents();
        if answer.key_count().is_some_and(|count| usize::try_from(count) != Ok(objects.len())) {
            return Err(broken("has another number of objects than its KeyCount"));
        }
        let mut listed = Vec::with_capacity(objects.len());
        for object in objects {
            let (key, bytes) = (object.key(), object.size().and_then(|bytes| u64::try_from(bytes).ok()));
            let (key, bytes) = key.zip(bytes).ok_or_else(|| broken("lacks the key or the size of an object"))?;
            listed.extend(self.name(key).map(|name| Listed { name, bytes }));
        }
        // An empty page is not the last: S3 also pages through deleted versions.
        if !answer.is_truncated().ok_or_else(|| broken("lacks IsTruncated"))? {
            return Ok(Page { listed, next: None });
        }
        // Some servers have no tokens.
        let token = answer.next_continuation_token().map(|token| Next::Token(token.to_owned()));
        let next = token.or_else(|| Some(Next::After(listed.last()?.name.clone())));
        Ok(Page { listed, next: Some(next.ok_or_else(|| broken("has no next page"))?) })
    }
}

/// The status of a response.
fn status_of(answer: &HttpResponse) -> u16 {
    answer.status().as_u16()
}

/// Whether the headers of a response announce this range.
fn announces(answer: &GetObjectOutput, range: &Range<u64>) -> bool {
    let start = format!("bytes {}-", range.start);
    answer.content_range().map_or(range.start == 0, |announced| announced.starts_with(&start))
        && answer.content_length().is_none_or(|bytes| u64::try_from(bytes) == Ok(range.end - range.start))
}

impl Store for S3Store {
    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put> {
        Box::pin(async move {
            let is_conditional = !self.unconditional.load(Ordering::Relaxed);
            let mut stored = self.put_once(name, body.clone(), is_conditional).await;
            if is_conditional && matches!(stored, Err(Failure::NotImplemented(_))) {
                // Names of objects are unique, so the condition is only a precaution.
                stored = self.put_once(name, body, false).await;
                self.unconditional.store(stored.is_ok(), Ordering::Relaxed);
            }
            match stored {
                Ok(()) => Ok(Put::Stored),
                Err(Failure::Exists) => Ok(Put::Exists),
                Err(failure) => Err(failure.only()),
            }
        })
    }

    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        Box::pin(async move {
            // Copied: chunks would keep more memory than their bytes.
            let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
            let mut body = self.stream(name, range).await?;
            while let Some(piece) = body.try_next().await? {
                bytes.extend_from_slice(&piece);
            }
            Ok(bytes.into())
        })
    }

    fn stream<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Body<'a>> {
        Box::pin(async move {
            let get = self.client().get_object().bucket(&self.options.bucket).key(self.key(name));
            let get = get.range(format!("bytes={}-{}", range.start, range.end.saturating_sub(1)));
            let answer = match get.send().await.map_err(|error| self.explain(name, error)) {
                Ok(answer) if announces(&answer, &range) => answer,
                Ok(_) | Err(Failure::EndsEarly) => return Err(self.misfit(name, &range).await),
                Err(failure) => return Err(failure.only()),
            };
            let pieces = stream::try_unfold((answer.body, range.start), move |(mut body, at)| {
                let range = range.clone();
                async move {
                    let piece = body.try_next().await.map_err(|error| {
                        StoreError::Unavailable(format!("the response was interrupted: {}", explain::causes(&error)))
                    })?;
                    match piece.map(|piece| (at + piece.len() as u64, piece)) {
                        Some((at, piece)) if at <= range.end => Ok(Some((piece, (body, at)))),
                        None if at == range.end => Ok(None),
                        _ => Err(self.misfit(name, &range).await),
                    }
                }
            });
            Ok(pieces.boxed())
        })
    }

    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64> {
        Box::pin(async move {
            let head = self.client().head_object().bucket(&self.options.bucket).key(self.key(name));
            let answer = head.send().await.map_err(|error| self.explain(name, error).only())?;
            let bytes = answer.content_length().and_then(|bytes| u64::try_from(bytes).ok());
            bytes.ok_or_else(|| StoreError::Unavailable("the length of an object is missing".into()))
        })
    }

    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()> {
        Box::pin(async move {
            let delete = self.client().delete_object().bucket(&self.options.bucket).key(self.key(name));
            let delete = delete.customize().interceptor(Complete::Delete);
            match delete.send().await.map_err(|error| self.explain_delete(name, error)) {
                Ok(answer) => {
                    self.keeps_versions.fetch_or(answer.delete_marker() == Some(true), Ordering::Relaxed);
                    Ok(())
                }
                Err(StoreError::NotFound(_)) => Ok(()),
                Err(error) => Err(error),
            }
        })
    }

    fn versions<'a>(&'a self, folder: &'a Name, after: Option<&'a VersionMarker>) -> Answer<'a, VersionPage> {
        Box::pin(self.list_versions(folder, after))
    }

    fn delete_version<'a>(&'a self, version: &'a ObjectVersion) -> Answer<'a, ()> {
        Box::pin(self.remove_version(version))
    }

    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        Box::pin(async move {
            let mut listed = Vec::new();
            let mut next = after.cloned().map(Next::After);
            loop {
                let page = self.page(folder, next.as_ref()).await?;
                listed.extend(page.listed.into_iter().filter(|listed| after.is_none_or(|after| listed.name > *after)));

                // S3 Express does not sort, so its first names can be on any page.
                if page.next.is_none() || (!listed.is_empty() && !self.is_express()) {
                    break;
                }
                if page.next == next {
                    return Err(StoreError::Unavailable(format!("its listing of {folder} does not go on")));
                }
                next = page.next;
            }

            listed.sort_unstable_by(|a, b| a.name.cmp(&b.name));
            listed.truncate(LISTED_MAX);
            Ok(listed)
        })
    }

    fn page<'a>(&'a self, folder: &'a Name, next: Option<&'a Next>) -> Answer<'a, Page> {
        Box::pin(async move {
            let list = self.client().list_objects_v2().bucket(&self.options.bucket).max_keys(LISTED_MAX as i32);
            let list = list.prefix(format!("{}/", self.key(folder)));
            let list = match next {
                None => list,
                // S3 Express has no `StartAfter`, and continues with tokens.
                Some(Next::After(_)) if self.options.bucket.ends_with(EXPRESS) => list,
                Some(Next::After(name)) => list.start_after(self.key(name)),
                Some(Next::Token(token)) => list.continuation_token(token),
            };
            let list = list.customize().interceptor(Complete::Listing);
            self.page_of(&list.send().await.map_err(|error| self.explain(folder, error).only())?)
        })
    }
}

#[cfg(test)]
mod tests;
