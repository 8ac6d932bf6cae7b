//! The permission that each request needs. The match has no default, so a new kind of request needs a rule.

use ursula_common::{BucketName, StreamKey, StreamName};
use ursula_protocol::fold::PushFoldParts;
use ursula_protocol::list::DetailsParts;
use ursula_protocol::{CreateBucketParts, Request};
use ursula_tokens::Permission;

/// A permission on a stream, or without a stream on the bucket itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Need<'a> {
    /// `None` if any permission is enough.
    pub(super) permission: Option<Permission>,
    pub(super) bucket: &'a BucketName,
    pub(super) stream: Option<&'a StreamName>,
    /// Whether the stream is the source of a fork.
    pub(super) is_source: bool,
}

/// What a request needs that concerns no single bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServerNeed {
    /// Any valid token.
    Token,
    /// `manage` for the whole of every bucket.
    Administrator,
}

/// What a request needs besides its [`needs`].
pub(super) fn server_need(request: &Request) -> Option<ServerNeed> {
    match request {
        // The list has only the buckets that the token knows.
        Request::ListBuckets(_) => Some(ServerNeed::Token),
        // The same for the buckets that it manages.
        Request::Top(_) => Some(ServerNeed::Token),
        Request::DescribeCluster => Some(ServerNeed::Administrator),
        _ => None,
    }
}

/// What a request needs in buckets; nothing if both are `None`.
pub(super) fn needs(request: &Request) -> [Option<Need<'_>>; 2] {
    match request {
        Request::Health | Request::Ready | Request::Preflight | Request::Console(_) => [None, None],
        // See `server_need`.
        Request::ListBuckets(_) | Request::DescribeCluster => [None, None],
        Request::Top(parts) => [parts.bucket.as_ref().and_then(|bucket| on_bucket(Permission::Manage, bucket)), None],
        Request::CreateBucket(CreateBucketParts { bucket, .. })
        | Request::ChangeBucket(bucket, _)
        | Request::DeleteBucket(bucket) => [on_bucket(Permission::Manage, bucket), None],
        // The handler checks the rest: see `Caller::sees_usage`.
        Request::BucketUsage(bucket) => [any_in(bucket), None],
        // A list or a search has only the streams that the token can read.
        Request::DescribeBucket(bucket) => [any_in(bucket), None],
        Request::List(list) | Request::ListDetails(DetailsParts { list, .. }) => [any_in(&list.bucket), None],
        Request::Search(parts) => [any_in(&parts.bucket), None],
        // The exact permission depends on the body: see `handlers/subscriptions.rs`.
        Request::Control(parts) if parts.needs_access() => [any_in(&parts.bucket), None],
        // Workers have the token of a claim instead, and the keys of webhooks are public.
        Request::Control(_) => [None, None],
        // The same for the streams that are followed: see `Access::select`.
        Request::Follow(parts) => [any_in(parts.selection.bucket()), None],
        Request::Create(create) => {
            let source = create.source().map(|key| Need { is_source: true, ..on_stream(Permission::Read, key) });
            [Some(on_stream(Permission::Create, &create.key)), source]
        }
        Request::Append(append) => [Some(on_stream(Permission::Append, &append.key)), None],
        // The handler checks each line.
        Request::MultiAppend(parts) => [any_in(&parts.bucket), None],
        Request::Otlp(parts) => [any_in(parts.bucket()), None],
        Request::PatchAttributes(parts) => [Some(on_stream(Permission::Append, &parts.key)), None],
        // All effects of a timer need this permission: an append, a patch and a close.
        Request::SetTimer(parts) | Request::CancelTimer(parts) | Request::RenewTimer(parts) => {
            [Some(on_stream(Permission::Append, &parts.key)), None]
        }
        Request::ListTimers(key, _) => [Some(on_stream(Permission::Read, key)), None],
        Request::Delete(key) => [Some(on_stream(Permission::Delete, key)), None],
        Request::ListDeleted(parts) => [any_in(&parts.bucket), None],
        // Another name needs `read` on the old one, too: see `handlers/deletions.rs`.
        Request::Undelete(parts) => {
            [Some(on_stream(Permission::Delete, &parts.key)), Some(on_stream(Permission::Create, &parts.target))]
        }
        // The handler checks the prefix and the forks.
        Request::Erase(parts) | Request::PreviewErasure(parts) => [any_in(&parts.bucket), None],
        Request::DescribeErasure(bucket, _) => [any_in(bucket), None],
        // The handler checks the prefix.
        Request::ChangeRetention(parts) | Request::PreviewRetention(parts) => [any_in(&parts.bucket), None],
        Request::Trim(trim, _) => [Some(on_stream(Permission::Delete, &trim.key)), None],
        Request::Head(key) | Request::Attributes(key) | Request::ListSnapshots(key) | Request::Bootstrap(key, _) => {
            [Some(on_stream(Permission::Read, key)), None]
        }
        Request::Read(read) => [Some(on_stream(Permission::Read, &read.key)), None],
        Request::HeadSnapshot(parts) | Request::ReadSnapshot(parts) => {
            [Some(on_stream(Permission::Read, &parts.key)), None]
        }
        // With retention up to the snapshot, a snapshot replaces history.
        Request::PublishSnapshot(parts) => [Some(on_stream(Permission::Snapshot, &parts.key)), None],
        Request::RemoveSnapshot(remove, _) => [Some(on_stream(Permission::Snapshot, &remove.key)), None],
        // Only some folds are shown: see `Caller::sees_fold`.
        Request::ListFolds(bucket) | Request::DescribeFold(bucket, _) => [any_in(bucket), None],
        // A fold publishes snapshots of streams.
        Request::PushFold(PushFoldParts { bucket, .. }) | Request::RemoveFold(bucket, _) => {
            [on_bucket(Permission::Fold, bucket), None]
        }
        Request::State(parts) => [Some(on_stream(Permission::Read, &parts.key)), None],
        Request::Preview(parts) => [Some(on_stream(Permission::Read, &parts.key)), None],
    }
}

pub(super) fn on_stream(permission: Permission, key: &StreamKey) -> Need<'_> {
    Need { permission: Some(permission), bucket: &key.bucket, stream: Some(&key.name), is_source: false }
}

fn on_bucket(permission: Permission, bucket: &BucketName) -> Option<Need<'_>> {
    Some(Need { permission: Some(permission), bucket, stream: None, is_source: false })
}

fn any_in(bucket: &BucketName) -> Option<Need<'_>> {
    Some(Need { permission: None, bucket, stream: None, is_source: false })
}
