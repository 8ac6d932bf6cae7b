//! Ops and messages about the settings of buckets.

use super::super::{ConfigureBucket as Message, Limit, Op as Wire, decode_op, decode_settings, encode_settings, op};
use super::bucket;
use crate::verb::{
    Ack, Allotment, AskAllotment, BucketChange, BucketLimits, BucketSettings, BucketStep, ClusterQuota,
    CollectAllotment, ConfigureBucket, Op, SetAllotment,
};
use crate::{Error, GroupId};
use prost::Message as _;

pub(super) fn settings() -> BucketSettings {
    let limits = BucketLimits {
        streams: Some(0),
        bytes: Some(300),
        requests_per_second: Some(5),
        bytes_per_second: Some(6),
        readers: Some(7),
    };
    BucketSettings { ack: Ack::Offloaded, is_public: true, limits, keep_deleted: None, default_ttl: None }
}

pub(super) fn allotment() -> Allotment {
    Allotment { order: 4, amount: Some(5) }
}

pub(super) fn ops() -> [Op; 11] {
    let configure = |create, change| Op::ConfigureBucket(ConfigureBucket { bucket: bucket(), create, change });
    [
        configure(Some(Ack::Offloaded), settings().into()),
        configure(None, BucketSettings::default().into()),
        configure(None, BucketChange { streams: Some(Some(300)), ..BucketChange::default() }),
        Op::InstallLimitedBucket(BucketStep {
            bucket: bucket(),
            order: 4,
            ack: Ack::Offloaded,
            keep_deleted: None,
            default_ttl: None,
        }),
        Op::AskAllotment(AskAllotment {
            bucket: bucket(),
            quota: ClusterQuota::Bytes,
            group: GroupId(3),
            order: 4,
            allotted: 5,
            needed: 300,
        }),
        Op::CollectAllotment(CollectAllotment { bucket: bucket(), quota: ClusterQuota::Streams, order: 4 }),
        Op::SetAllotment(SetAllotment { bucket: bucket(), quota: ClusterQuota::Bytes, allotment: allotment() }),
        Op::SetAllotment(SetAllotment {
            bucket: bucket(),
            quota: ClusterQuota::Streams,
            allotment: Allotment { order: 4, amount: None },
        }),
        Op::RefuseForQuota(ClusterQuota::Streams),
        Op::RefuseForQuota(ClusterQuota::Bytes),
        Op::ExemptInternalStreams,
    ]
}

#[test]
fn refuses_invalid_settings() {
    let decode = |change: fn(&mut Message)| {
        let mut message = Message { bucket: "bk".into(), ..Message::default() };
        change(&mut message);
        decode_op(Wire { kind: Some(op::Kind::ConfigureBucket(message)) }.encode_to_vec().into()).map(drop)
    };
    assert_eq!(decode(|_| {}), Ok(()));
    assert_eq!(decode(|message| message.create = Some(2)), Err(Error::Malformed));
    assert_eq!(decode(|message| message.bucket = "health".into()), Err(Error::Malformed));
    let large = |message: &mut Message| message.change.readers = Some(Limit { limit: Some(1 << 32) });
    assert_eq!(decode(large), Err(Error::Malformed));
}

#[test]
fn settings_survive_a_round_trip() {
    for settings in [settings(), BucketSettings::default(), BucketSettings::new(Ack::Offloaded)] {
        assert_eq!(decode_settings(&encode_settings(settings)), Ok(settings));
        assert_eq!(BucketSettings::new(settings.ack).changed(settings.into()), settings);
    }
}

#[test]
fn ops_that_stop_writes_have_stable_bytes_and_need_a_level() {
    for (op, tag) in [(Op::StopWrites, 0xe2), (Op::ResumeWrites, 0xea), (Op::OffloadAll, 0xf2)] {
        assert_eq!(crate::wire::encode_op(&op), [tag, 0x05, 0]);
        assert_eq!(decode_op(vec![tag, 0x05, 0].into()), Ok(op));
    }
}

#[test]
fn a_merge_that_keeps_more_differs_only_in_its_tag() {
    let op = Op::MergePacksKeepingMore(Box::new(super::merge()));
    let (bytes, usual) =
        (crate::wire::encode_op(&op), crate::wire::encode_op(&Op::MergePacks(Box::new(super::merge()))));
    assert_eq!((&bytes[..2], &bytes[2..]), (&[0xfa, 0x05][..], &usual[2..]));
    assert_eq!(decode_op(bytes.into()), Ok(op));
}
