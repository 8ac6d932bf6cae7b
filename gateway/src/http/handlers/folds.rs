//! Handlers of folds: push, describe, list and remove them.

use std::sync::Arc;

use axum::body::Body;
use http::request::Parts;
use ursula_common::BucketName;
use ursula_protocol::Refusal;
use ursula_protocol::fold::{FoldName, FoldTable, PushFoldParts};
use ursula_protocol::{ProtocolError, respond};

use super::answer::{Answer, HandlerError};
use super::upload::{self, read_body};
use crate::app::App;
use crate::http::access::Caller;
use crate::services::folds::FoldRequestError;

impl From<FoldRequestError> for HandlerError {
    fn from(error: FoldRequestError) -> HandlerError {
        Refusal::from(error).into()
    }
}

impl From<FoldRequestError> for Refusal {
    fn from(error: FoldRequestError) -> Refusal {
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
    let upload::Upload { bytes, reserved: _reserved } = read_body(gateway, &parts.bucket, head, body).await?;
    let (entry, is_new) = gateway.folds.push(&parts, bytes).await?;
    Ok(respond::fold(&entry, is_new))
}

pub(super) async fn list(gateway: &App, bucket: &BucketName, caller: &Caller) -> Answer {
    gateway.cluster.describe_bucket(bucket).await?;
    let cached = gateway.folds.newest_table(bucket).await?;
    let table = cached.possibly_outdated();
    let folds = table.folds.iter().filter(|fold| caller.sees_fold(bucket, fold)).cloned().collect();
    Ok(respond::folds(&FoldTable { folds }))
}

pub(super) async fn describe(gateway: &App, bucket: &BucketName, name: &FoldName, caller: &Caller) -> Answer {
    let cached = gateway.folds.newest_table(bucket).await?;
    let table = cached.possibly_outdated();
    let entry =
        table.get(name.as_str()).filter(|fold| caller.sees_fold(bucket, fold)).ok_or(ProtocolError::FoldNotFound)?;
    Ok(respond::fold(entry, false))
}

pub(super) async fn remove(gateway: &App, bucket: &BucketName, name: &FoldName) -> Answer {
    gateway.folds.remove(bucket, name.as_str()).await?;
    Ok(respond::deleted())
}
