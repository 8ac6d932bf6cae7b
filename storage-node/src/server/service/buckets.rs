//! Lists the buckets of the meta group, and tells what buckets use in any group.

use std::collections::BTreeSet;

use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::wire::encode_settings;
use ursula_common::{BucketName, Error};
use ursula_proto::v1;

use crate::groups::replica::Group;

pub(super) async fn list(meta: &Group, request: v1::ListBucketsRequest) -> Result<v1::ListBucketsReply, Error> {
    let v1::ListBucketsRequest { prefix, after, limit, names } = request;
    let names: BTreeSet<String> = names.into_iter().collect();
    meta.replica.confirm_leadership().await?;
    let state = meta.state.borrow();
    let all = state.streams().settled_buckets().map(|(name, settings)| (name.as_str(), settings));
    let mut wanted = all
        .skip_while(|(name, _)| *name <= after.as_str() || *name < prefix.as_str())
        .take_while(|(name, _)| name.starts_with(&prefix))
        .filter(|(name, _)| names.is_empty() || names.contains(*name))
        .map(|(name, settings)| v1::ListedBucket { name: name.to_owned(), settings: encode_settings(settings).into() });
    let buckets = wanted.by_ref().take(limit.min(LIST_ITEMS_MAX) as usize).collect();
    Ok(v1::ListBucketsReply { buckets, has_more: wanted.next().is_some() })
}

pub(super) async fn usage(group: &Group, names: &[String]) -> Result<v1::UsageReply, Error> {
    if names.len() > LIST_ITEMS_MAX as usize {
        return Err(Error::Malformed);
    }
    group.replica.confirm_leadership().await?;

    let state = group.state.borrow();
    let usage = |name: &String| {
        let name = BucketName::parse(name).map_err(|_| Error::Malformed)?;
        state.streams().usage(&name).map(v1::BucketUsage::from)
    };
    Ok(v1::UsageReply { buckets: names.iter().map(usage).collect::<Result<_, _>>()? })
}
