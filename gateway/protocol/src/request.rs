//! All kinds of requests.

use std::sync::Arc;

use ursula_common::verb::{BucketChange, RemoveSnapshot, Trim};
use ursula_common::{BucketName, Check, StreamKey, StreamName};

use crate::attributes::PatchParts;
use crate::console::ConsoleParts;
use crate::deletion::{DeletedParts, UndeleteParts};
use crate::erasure::EraseParts;
use crate::fold::{PreviewParts, PushFoldParts, StateParts};
use crate::fold_name::FoldName;
use crate::follow::events::EventChoice;
use crate::list::DetailsParts;
use crate::multi_append::MultiAppendParts;
use crate::otlp::OtlpParts;
use crate::path::ErasureId;
use crate::retention::RetentionParts;
use crate::search::SearchParts;
use crate::timers::TimerParts;
use crate::top::TopParts;
use crate::{
    AppendParts, BootstrapForm, BucketsParts, ControlParts, CreateBucketParts, CreateParts, FollowParts, ListParts,
    Live, PublishParts, ReadParts, SnapshotParts,
};

/// A parsed request.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// The liveness probe.
    Health,
    /// The readiness probe.
    Ready,
    /// The CORS preflight of a browser.
    Preflight,
    /// A file of the web console, or the way to it.
    Console(ConsoleParts),
    /// Describe the health of the cluster.
    DescribeCluster,
    /// List the busiest buckets, streams and subjects, and slow requests.
    Top(TopParts),
    /// List the buckets.
    ListBuckets(BucketsParts),
    /// Create a bucket.
    CreateBucket(CreateBucketParts),
    /// Change settings of a bucket.
    ChangeBucket(BucketName, BucketChange),
    /// Describe a bucket.
    DescribeBucket(BucketName),
    /// Describe a bucket, and what it uses.
    BucketUsage(BucketName),
    /// Remove an empty bucket.
    DeleteBucket(BucketName),
    /// List the names of streams in a bucket.
    List(ListParts),
    /// List streams of a bucket with details.
    ListDetails(DetailsParts),
    /// Search many streams of a bucket.
    Search(SearchParts),
    /// Follow many streams of a bucket.
    Follow(FollowParts),
    /// Create a stream; the body is its first content.
    Create(CreateParts),
    /// Append the body to a stream, close the stream, or both.
    Append(AppendParts),
    /// Append each line of the body to a stream.
    MultiAppend(MultiAppendParts),
    /// Append the spans or log records of the body to the streams of their traces.
    Otlp(OtlpParts),
    /// Read the attributes of a stream.
    Attributes(StreamKey),
    /// Merge the body into the attributes of a stream.
    PatchAttributes(PatchParts),
    /// List the pending timers of a stream, or the one with an id.
    ListTimers(StreamKey, Option<Arc<str>>),
    /// Set the timer in the body.
    SetTimer(TimerParts),
    /// Cancel a timer.
    CancelTimer(TimerParts),
    /// Restart the idle time of a timer.
    RenewTimer(TimerParts),
    /// Delete a stream.
    Delete(StreamKey),
    /// List the deleted streams that a bucket keeps.
    ListDeleted(DeletedParts),
    /// Bring a deleted stream back.
    Undelete(UndeleteParts),
    /// Remove streams for good.
    Erase(EraseParts),
    /// List what an erasure would remove.
    PreviewErasure(EraseParts),
    /// Ask whether an erasure is done.
    DescribeErasure(BucketName, ErasureId),
    /// Remove the beginning of a stream.
    Trim(Trim, Check),
    /// Give streams another lifetime or retention.
    ChangeRetention(RetentionParts),
    /// List what that would remove.
    PreviewRetention(RetentionParts),
    /// Describe a stream.
    Head(StreamKey),
    /// Read a stream.
    Read(ReadParts),
    /// Publish the body as a snapshot of a stream.
    PublishSnapshot(PublishParts),
    /// Remove the snapshot of a stream.
    RemoveSnapshot(RemoveSnapshot, Check),
    /// Describe a snapshot.
    HeadSnapshot(SnapshotParts),
    /// Read a snapshot.
    ReadSnapshot(SnapshotParts),
    /// List the snapshots of a stream.
    ListSnapshots(StreamKey),
    /// Read the newest snapshot of a stream and everything after it.
    Bootstrap(StreamKey, BootstrapForm),
    /// Manage a subscription, or work for one.
    Control(ControlParts),
    /// List the folds of a bucket.
    ListFolds(BucketName),
    /// Describe a fold.
    DescribeFold(BucketName, FoldName),
    /// Make the body a fold of a bucket.
    PushFold(PushFoldParts),
    /// Remove a fold.
    RemoveFold(BucketName, FoldName),
    /// Read the state that a fold computes from a stream.
    State(StateParts),
    /// Read the state that a built-in fold would compute from a stream.
    Preview(PreviewParts),
}

impl Request {
    /// The bucket that it is about.
    pub fn bucket(&self) -> Option<&BucketName> {
        self.target().map(|(bucket, _)| bucket)
    }

    /// The bucket that it is about, and the stream if that is a single one.
    pub fn target(&self) -> Option<(&BucketName, Option<&StreamName>)> {
        let bucket = |bucket| Some((bucket, None));
        fn stream(key: &StreamKey) -> Option<(&BucketName, Option<&StreamName>)> {
            Some((&key.bucket, Some(&key.name)))
        }

        match self {
            Request::Health | Request::Ready | Request::Preflight | Request::Console(_) => None,
            Request::ListBuckets(_) | Request::DescribeCluster | Request::Top(_) => None,

            Request::CreateBucket(parts) => bucket(&parts.bucket),
            Request::ChangeBucket(name, _) | Request::DeleteBucket(name) => bucket(name),
            Request::DescribeBucket(name) | Request::BucketUsage(name) => bucket(name),
            Request::List(list) => bucket(&list.bucket),
            Request::ListDetails(parts) => bucket(&parts.list.bucket),
            Request::Search(parts) => bucket(&parts.bucket),
            Request::Control(parts) => bucket(&parts.bucket),
            Request::Follow(parts) => bucket(parts.selection.bucket()),
            Request::MultiAppend(parts) => bucket(&parts.bucket),
            Request::Otlp(parts) => bucket(parts.bucket()),
            Request::ListDeleted(parts) => bucket(&parts.bucket),
            Request::Erase(parts) | Request::PreviewErasure(parts) => bucket(&parts.bucket),
            Request::ChangeRetention(parts) | Request::PreviewRetention(parts) => bucket(&parts.bucket),
            Request::DescribeErasure(name, _) => bucket(name),
            Request::ListFolds(name) | Request::DescribeFold(name, _) | Request::RemoveFold(name, _) => bucket(name),
            Request::PushFold(parts) => bucket(&parts.bucket),

            Request::Create(parts) => stream(&parts.key),
            Request::Append(parts) => stream(&parts.key),
            Request::Read(parts) => stream(&parts.key),
            Request::Delete(key) | Request::Head(key) | Request::Attributes(key) => stream(key),
            Request::PatchAttributes(parts) => stream(&parts.key),
            Request::ListTimers(key, _) | Request::ListSnapshots(key) | Request::Bootstrap(key, _) => stream(key),
            Request::SetTimer(parts) | Request::CancelTimer(parts) | Request::RenewTimer(parts) => stream(&parts.key),
            Request::Undelete(parts) => stream(&parts.key),
            Request::Trim(trim, _) => stream(&trim.key),
            Request::PublishSnapshot(parts) => stream(&parts.key),
            Request::RemoveSnapshot(remove, _) => stream(&remove.key),
            Request::HeadSnapshot(parts) | Request::ReadSnapshot(parts) => stream(&parts.key),
            Request::State(parts) => stream(&parts.key),
            Request::Preview(parts) => stream(&parts.key),
        }
    }

    /// Whether it asks for events with parameters that other servers may ignore. The response confirms them.
    pub fn chooses_events(&self) -> bool {
        match self {
            Request::Read(parts) => {
                parts.live == Live::Sse && (parts.last.is_some() || parts.until.is_some() || !parts.filter.is_empty())
            }
            Request::Follow(parts) => parts.choice != EventChoice::default(),
            _ => false,
        }
    }
}
