//! The stream that a client may mean when it reads a missing one. `PUT /demo/hello` creates `hello` in the bucket `demo`, but
//! `/v1/stream/demo/hello` is the stream `demo/hello` in the bucket `default`. A name never changes its meaning: this is only advice.

use bytes::Bytes;
use ursula_common::{BucketName, Error, StreamKey, StreamName};

/// The same path with its first folder as a bucket, or with its bucket as a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Namesake(pub StreamKey);

impl Namesake {
    /// For a read that has failed with this error.
    pub fn after(error: &Error, missing: &StreamKey) -> Option<Namesake> {
        match error {
            Error::StreamNotFound if missing.bucket == BucketName::default_bucket() => {
                let (folder, rest) = missing.name.as_str().split_once('/')?;
                let (bucket, name) = (BucketName::parse(folder).ok()?, StreamName::parse(rest).ok()?);
                Some(Namesake(StreamKey { bucket, name }))
            }
            Error::BucketNotFound => {
                let name = StreamName::parse(&format!("{}/{}", missing.bucket, missing.name.as_str())).ok()?;
                Some(Namesake(StreamKey { bucket: BucketName::default_bucket(), name }))
            }
            _ => None,
        }
    }

    /// The advice, on one line.
    pub(crate) fn advice(&self) -> String {
        let StreamKey { bucket, name } = &self.0;
        let name = name.as_str();
        format!("the bucket {bucket} has a stream {name:?}: to read it, choose this bucket and this name")
    }

    /// The comment for an event stream that waits for `missing`.
    pub fn comment(&self, missing: &StreamKey) -> Bytes {
        let StreamKey { bucket, name } = missing;
        let (name, advice) = (name.as_str(), self.advice());
        format!(":hint=still waiting for the stream {name:?} in the bucket {bucket}, but {advice}\n").into()
    }
}
