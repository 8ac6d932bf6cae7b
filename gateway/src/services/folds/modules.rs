//! The WASM modules of folds, each in an internal stream of its bucket. A fold table names them.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use sha2::{Digest, Sha256};
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::verb::{Create, Lifetime, Op, ReadFrom, Retention};
use ursula_common::{BucketName, Clock, ContentType, Error, InternalKind, Millis, StreamKey};

use crate::cluster::Cluster;
use crate::cluster::pages::PageReader;

/// The kind of the internal streams with modules.
pub(super) const KIND: InternalKind = InternalKind::FoldModule;
/// A module that no table names after this time is garbage: the push that uploaded it has failed.
const UNUSED_MAX: Duration = Duration::from_secs(3600);

/// Stores, reads and deletes modules. Cheap to clone.
#[derive(Clone)]
pub(super) struct Modules {
    cluster: Cluster,
    pages: PageReader,
    clock: Arc<dyn Clock>,
}

impl Modules {
    pub(super) fn new(cluster: Cluster, pages: PageReader, clock: Arc<dyn Clock>) -> Modules {
        Modules { cluster, pages, clock }
    }

    /// Stores a module. Returns its name.
    pub(super) async fn upload(&self, bucket: &BucketName, module: Bytes) -> Result<String, Error> {
        let digest: String = Sha256::digest(&module).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        let name = format!("{:016x}-{digest}-{:016x}", self.clock.now().0, rand::random::<u64>());
        let create = Create {
            key: key(bucket, &name)?,
            content_type: Some(ContentType::parse("application/wasm")),
            lifetime: Lifetime::Forever,
            retention: Retention::default(),
            closed: true,
            body: module,
            fork: None,
            numbered: true,
            trimmed_bytes: 0,
            attributes: None,
        };
        self.cluster.submit(&Op::Create(create)).await.map(|_| name)
    }

    /// The bytes of a module.
    ///
    /// # Errors
    /// [`Error::StreamNotFound`] if it was deleted.
    pub(super) async fn read(&self, bucket: &BucketName, name: &str) -> Result<Bytes, Error> {
        let key = key(bucket, name)?;
        let mut whole = BytesMut::new();
        let mut from = ReadFrom::Start;
        loop {
            let page = self.pages.read(&key, from, false).await?;
            page.pieces.iter().for_each(|piece| whole.extend_from_slice(piece));
            // A module is created whole and closed, so every replica that has it knows its end.
            if page.next >= page.tail_at_least() || page.next == page.start {
                return Ok(whole.freeze());
            }
            from = ReadFrom::At(page.next);
        }
    }

    pub(super) async fn delete(&self, bucket: &BucketName, name: &str) -> Result<(), Error> {
        self.cluster.submit(&Op::Delete(key(bucket, name)?)).await.map(drop)
    }

    /// The modules whose push has ended long ago.
    pub(super) async fn list_old(&self, bucket: &BucketName) -> Result<Vec<String>, Error> {
        let prefix = KIND.prefix();
        let (streams, _) = self.cluster.list_all(bucket, &prefix, "", LIST_ITEMS_MAX).await?;
        let is_old = |name: &&str| {
            let uploaded = name.get(..16).and_then(|time| u64::from_str_radix(time, 16).ok());
            uploaded.is_some_and(|uploaded| self.clock.now().since(Millis(uploaded)) > UNUSED_MAX)
        };
        Ok(streams.iter().filter_map(|stream| KIND.id(stream)).filter(is_old).map(str::to_owned).collect())
    }
}

/// The key of the stream with a module, or [`Error::StreamNotFound`] if no stream can have this name.
fn key(bucket: &BucketName, name: &str) -> Result<StreamKey, Error> {
    let name = KIND.name(name).map_err(|_| Error::StreamNotFound)?;
    Ok(StreamKey { bucket: bucket.clone(), name })
}
