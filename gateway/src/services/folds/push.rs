//! Changes of the folds of a bucket: push, remove, and the garbage collection of their modules.

use bytes::Bytes;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::task::spawn;
use ursula_common::verb::Op;
use ursula_common::{BucketName, Error, StreamKey, StreamName};
use ursula_folds::Fold;
use ursula_protocol::ProtocolError;
use ursula_protocol::fold::{FoldEntry, PushFoldParts};

use super::{FoldRequestError, Folds, modules, tables};

impl Folds {
    /// Pushes a fold: a module, or the text of a built-in fold. Returns its entry, and whether the name is new.
    pub(crate) async fn push(&self, parts: &PushFoldParts, body: Bytes) -> Result<(FoldEntry, bool), FoldRequestError> {
        let PushFoldParts { bucket, name, prefix, skip_refused } = parts;
        let is_module = body.starts_with(b"\0asm");
        let compiled = match is_module {
            true => self.0.programs.compile(bucket, body.clone()).await?,
            false => {
                let problem = "it is neither a WASM module nor the text of a built-in fold";
                let text = str::from_utf8(&body).map_err(|_| ProtocolError::InvalidFold(problem.to_owned()))?;
                Fold::parse(text.trim_start_matches('\u{feff}').trim())
            }
        };
        let fold = compiled.map_err(|error| ProtocolError::InvalidFold(error.to_string()))?;
        let mut entry = FoldEntry {
            name: name.as_str().to_owned(),
            prefix: prefix.clone(),
            version: fold.id().to_owned(),
            module: None,
            skip_refused: *skip_refused,
        };
        let table = self.0.tables.read_or_start_again(bucket).await?;
        if let Some(same) = table.same_fold(&entry)
            && self.has_module(bucket, same).await?
        {
            return Ok((same.clone(), false));
        }
        if is_module {
            entry.module = Some(self.0.modules.upload(bucket, body).await?);
        }
        match self.0.tables.change(bucket, |table| table.put(entry.clone())).await {
            Ok(replaced) => {
                let is_new = replaced.is_none();
                self.collect_garbage(bucket, replaced);
                Ok((entry, is_new))
            }
            Err(error) => {
                // After any other error, the table may name the module.
                if matches!(error, FoldRequestError::Refused(_)) {
                    self.collect_garbage(bucket, Some(entry));
                }
                Err(error)
            }
        }
    }

    /// Removes a fold.
    pub(crate) async fn remove(&self, bucket: &BucketName, name: &str) -> Result<(), FoldRequestError> {
        let removed =
            self.0.tables.change(bucket, |table| table.remove(name).ok_or(ProtocolError::FoldNotFound)).await?;
        self.collect_garbage(bucket, Some(removed));
        Ok(())
    }

    /// Deletes the internal streams of folds in a bucket, if the bucket has no others. Returns whether it is empty then.
    pub(crate) async fn clear_bucket(&self, bucket: &BucketName) -> Result<bool, Error> {
        let (names, has_more) = self.0.cluster.list_all(bucket, "", "", LIST_ITEMS_MAX).await?;
        let is_of_folds = |name: &StreamName| [tables::KIND, modules::KIND].iter().any(|kind| kind.id(name).is_some());
        if has_more || names.is_empty() || !names.iter().all(is_of_folds) {
            return Ok(false);
        }
        for name in names {
            match self.0.cluster.submit(&Op::Delete(StreamKey { bucket: bucket.clone(), name })).await {
                Ok(_) | Err(Error::StreamNotFound) => {}
                Err(error) => return Err(error),
            }
        }
        self.0.tables.forget(bucket);
        Ok(true)
    }

    /// Whether the module of a fold can be read, if the fold needs one.
    pub(super) async fn has_module(&self, bucket: &BucketName, entry: &FoldEntry) -> Result<bool, Error> {
        let Some(module) = &entry.module else { return Ok(true) };
        match self.0.modules.read(bucket, module).await {
            Ok(_) => Ok(true),
            Err(Error::StreamNotFound | Error::HistoryDamaged { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Deletes the module of a fold that the table does not name, and modules whose push or removal was interrupted. The next
    /// change of the table makes up for a failure.
    fn collect_garbage(&self, bucket: &BucketName, unused: Option<FoldEntry>) {
        let (folds, bucket) = (self.0.clone(), bucket.clone());
        spawn(async move {
            if let Some(module) = unused.and_then(|entry| entry.module) {
                drop(folds.modules.delete(&bucket, &module).await);
            }
            let old = folds.modules.list_old(&bucket).await?;
            let table = folds.tables.read(&bucket).await?;
            for module in old.iter().filter(|old| !table.uses_module(old)) {
                folds.modules.delete(&bucket, module).await?;
            }
            Ok::<_, Error>(())
        });
    }
}
