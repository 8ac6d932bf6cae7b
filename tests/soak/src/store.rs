//! The object store of a run, and the proof that the run has met compressed packs and merges.

use std::fs;

use ursula_test_s3::{S3, is_merged};
use ursula_tests::{Options, decompress_blocks};

/// Objects are small and soon replaced, and old records are only in the store. A flag of a node overrides these.
const SETTINGS: [(&str, u64); 6] = [
    ("URSULA_NODE_OFFLOAD_INTERVAL_MS", 1000),
    ("URSULA_NODE_STORE_OBJECT_BYTES", 1 << 20),
    ("URSULA_NODE_GC_GRACE_MS", 10_000),
    ("URSULA_NODE_GC_INTERVAL_MS", 60_000),
    ("URSULA_NODE_SEGMENT_BYTES", 24 << 20),
    ("URSULA_NODE_LOG_RETAIN_BYTES", 96 << 20),
];

pub(crate) struct Store(S3);

impl Store {
    /// Starts a store, and adds it to the settings of the nodes.
    pub(crate) fn start(cluster: &mut Options) -> Store {
        let s3 = S3::start();
        cluster.node_flags.extend(s3.flags("soak"));
        cluster.node_env.extend(S3::env());
        cluster.node_env.extend(SETTINGS.map(|(name, value)| (name.to_owned(), value.to_string())));
        Store(s3)
    }

    /// Counts the objects that stand for several packs and have compressed blocks.
    pub(crate) fn compressed_merges(&self) -> usize {
        let merged = self.0.objects().into_iter().filter(|path| is_merged(&path.to_string_lossy()));
        merged.flat_map(fs::read).filter(|object| !decompress_blocks(object).is_empty()).count()
    }
}
