//! Handlers of folds: push, describe, list and remove them.

use std::sync::Arc;

use axum::body::Body;
use http::request::Parts;
use ursula_common::BucketName;
use ursula_protocol::fold::{FoldName, PushFoldParts};
use ursula_protocol::{ProtocolError, respond};

use super::{Answer, HandlerError, upload};
use crate::app::App;
use crate::services::folds::FoldRequestError;

impl From<FoldRequestError> for HandlerError {
    fn from(error: FoldRequestError) -> HandlerError {
        match error {
            FoldRequestError::Stored(error) => error.into(),
            FoldRequestError::Refused(rejection) => rejection.into(),
        }
    }
}

pub(super) async fn push(gateway: &Arc<App>, parts: PushFoldParts, head: &Parts, body: Body) -> Answer {
    // A missing bucket is reported before the upload.
    if let Err(error) = gateway.cluster.describe_bucket(&parts.bucket).await {
        let skipped = upload::skip(&head.headers, body, gateway.config.body_timeout()).await;
        let refusal = HandlerError::from(error);
        return Err(if skipped { refusal } else { refusal.closing() });
    }
    let body = upload::read(&gateway.uploads, super::decode_body(gateway, head, body), gateway.config.body_timeout());
    let upload::Upload { bytes, reserved: _reserved } = body.await?;
    let (entry, is_new) = gateway.folds.push(&parts, bytes).await?;
    Ok(respond::fold(&entry, is_new))
}

pub(super) async fn list(gateway: &App, bucket: &BucketName) -> Answer {
    gateway.cluster.describe_bucket(bucket).await?;
    let table = gateway.folds.newest_table(bucket).await?;
    Ok(respond::folds(&table))
}

pub(super) async fn describe(gateway: &App, bucket: &BucketName, name: &FoldName) -> Answer {
    let table = gateway.folds.newest_table(bucket).await?;
    let entry = table.get(name.as_str()).ok_or(ProtocolError::FoldNotFound)?;
    Ok(respond::fold(entry, false))
}

pub(super) async fn remove(gateway: &App, bucket: &BucketName, name: &FoldName) -> Answer {
    gateway.folds.remove(bucket, name.as_str()).await?;
    Ok(respond::deleted())
}
