//! Ops about kept streams, erasures and purges.

use super::*;
use crate::verb::{BucketChange, ConfigureBucket, Incarnation, PurgeStep};

pub(super) fn ops() -> impl Iterator<Item = Op> {
    let stream = Incarnation { key: key("a"), id: StreamId(9) };
    let keep = |seconds| {
        let change = BucketChange { keep_deleted: Some(seconds), ..BucketChange::default() };
        Op::ConfigureBucket(ConfigureBucket { bucket: bucket(), create: None, change })
    };
    let ops = [
        Op::Undelete(stream.clone()),
        Op::Erase(stream),
        Op::RequestPurge,
        Op::InstallBucket(BucketStep { bucket: bucket(), order: 4, ack: Ack::Quorum, keep_deleted: Some(60) }),
        keep(Some(60)),
        keep(None),
        Op::Purge(PurgeStep::Begin),
    ];
    let steps = [PurgeStep::End, PurgeStep::Mark, PurgeStep::MarkWithStore, PurgeStep::Rewritten, PurgeStep::Deleted];
    ops.into_iter().chain(steps.map(|step| Op::Purge(step(Millis(5)))))
}

#[test]
fn only_streams_of_clients_are_undeleted_and_erased() {
    let internal = StreamKey::parse_any("bk", "~ds/waker/all/bootstrap").expect("a name");
    for key in [key("a").kept(StreamId(9)), key("a").companion(1), internal] {
        let op = Op::Erase(Incarnation { key, id: StreamId(9) });
        assert_eq!(decode_op(encode_op(&op).into()), Err(Error::Malformed), "{op:?}");
    }
}
