//! The numbers of errors in [`Failure`]. They are stored and sent: a number is never reused or changed.

use super::reply::Failure;
use crate::{Check, ClientOffset, ContentType, Error, NodeId, Offset};

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let code = |error| Failure { error, ..Failure::default() };
        let number = |error, a| Failure { error, a, ..Failure::default() };
        let offset = |error, a: ClientOffset| Failure { check_a: a.check.0, ..number(error, a.at.0) };
        let offsets = |error, a, b: ClientOffset| Failure { b: b.at.0, check_b: b.check.0, ..offset(error, a) };

        match error {
            Error::Malformed => code(1),
            Error::Unavailable => code(2),
            Error::OutcomeUnknown => code(3),
            Error::NotLeader { leader, term } => Failure { b: leader.map_or(0, |node| node.0), ..number(4, term) },
            Error::Overloaded => code(5),
            Error::MemoryFull => code(6),
            Error::ResultForgotten => code(7),
            Error::DiskFull => code(8),
            Error::Restoring => code(9),
            Error::HistoryDamaged { from, until, is_lost } => Failure { is_lost, ..offsets(10, from, until) },
            Error::StoreUnavailable => code(11),
            Error::UpgradePending => code(12),
            Error::QuotaPending => code(13),
            Error::WritesStopped => code(14),
            Error::BucketNotFound => code(16),
            Error::BucketNotEmpty => code(17),
            Error::BucketBusy => code(18),
            Error::BucketProtected => code(19),
            Error::BucketExists => code(20),
            Error::StoreMissing => code(21),
            Error::StreamQuotaExceeded => code(22),
            Error::ByteQuotaExceeded => code(23),
            Error::StreamNotFound => code(32),
            Error::StreamGone => code(33),
            Error::StreamExists { tail, closed } => Failure { b: u64::from(closed), ..offset(34, tail) },
            Error::StreamClosed { tail, producer: None } => offset(35, tail),
            Error::StreamClosed { tail, producer: Some((epoch, seq)) } => {
                Failure { b: seq, epoch: Some(epoch), ..offset(35, tail) }
            }
            Error::ContentTypeMismatch { expected } => Failure { text: expected.to_string(), ..code(36) },
            Error::StaleEpoch { current } => number(37, current),
            Error::EpochStart => code(38),
            Error::ProducerGap { expected, received } => Failure { b: received, ..number(39, expected) },
            Error::StreamSeqConflict { tail } => offset(40, tail),
            Error::OffsetMismatch { tail } => offset(41, tail),
            Error::TooManyProducers => code(42),
            Error::OffsetGone { earliest, snapshot } => offsets(43, earliest, snapshot.unwrap_or_default()),
            Error::OffsetInvalid => code(44),
            Error::StreamFull => code(45),
            Error::SnapshotNotFound => code(46),
            Error::SnapshotStale { newest } => offset(47, newest),
            Error::SnapshotMismatch { current } => {
                Failure { digest: current.map_or(Vec::new(), Vec::from), ..code(48) }
            }
            Error::SnapshotDiffers => code(49),
            Error::SnapshotIncomplete => code(50),
            Error::NotKept => code(51),
            Error::NameInUse => code(52),
            Error::HasForks => code(53),
            Error::AttributesTooLarge => code(54),
            Error::AttributesMismatch => code(55),
            Error::TooManyTimers => code(56),
            Error::TimerNotFound => code(57),
            Error::TimerConditionUnmet => code(58),
            Error::TimerAfterExpiry => code(59),
            Error::ForkSourceNotFound => code(64),
            Error::ForkSourceGone => code(65),
            Error::ForkContentTypeMismatch { expected } => Failure { text: expected.to_string(), ..code(66) },
            Error::ForkOffsetInvalid { tail } => offset(67, tail),
            Error::ForkSubOffsetInvalid => code(68),
            Error::TooManyForks => code(69),
            Error::ClusterRefused { reason } => Failure { text: reason.to_string(), ..code(80) },
        }
    }
}

impl From<Failure> for Error {
    /// An unknown number becomes [`Error::Malformed`].
    fn from(failure: Failure) -> Error {
        let Failure { error, a, b, text, digest, epoch, is_lost, check_a, check_b } = failure;
        let offset_a = ClientOffset { at: Offset(a), check: Check(check_a) };
        let offset_b = ClientOffset { at: Offset(b), check: Check(check_b) };
        let content_type = || ContentType::parse(&text);
        match error {
            2 => Error::Unavailable,
            3 => Error::OutcomeUnknown,
            4 => Error::NotLeader { leader: (b != 0).then_some(NodeId(b)), term: a },
            5 => Error::Overloaded,
            6 => Error::MemoryFull,
            7 => Error::ResultForgotten,
            8 => Error::DiskFull,
            9 => Error::Restoring,
            10 => Error::HistoryDamaged { from: offset_a, until: offset_b, is_lost },
            11 => Error::StoreUnavailable,
            12 => Error::UpgradePending,
            13 => Error::QuotaPending,
            14 => Error::WritesStopped,
            16 => Error::BucketNotFound,
            17 => Error::BucketNotEmpty,
            18 => Error::BucketBusy,
            19 => Error::BucketProtected,
            20 => Error::BucketExists,
            21 => Error::StoreMissing,
            22 => Error::StreamQuotaExceeded,
            23 => Error::ByteQuotaExceeded,
            32 => Error::StreamNotFound,
            33 => Error::StreamGone,
            34 => Error::StreamExists { tail: offset_a, closed: b != 0 },
            35 => Error::StreamClosed { tail: offset_a, producer: epoch.map(|epoch| (epoch, b)) },
            36 => Error::ContentTypeMismatch { expected: content_type() },
            37 => Error::StaleEpoch { current: a },
            38 => Error::EpochStart,
            39 => Error::ProducerGap { expected: a, received: b },
            40 => Error::StreamSeqConflict { tail: offset_a },
            41 => Error::OffsetMismatch { tail: offset_a },
            42 => Error::TooManyProducers,
            43 => Error::OffsetGone { earliest: offset_a, snapshot: (b != 0).then_some(offset_b) },
            44 => Error::OffsetInvalid,
            45 => Error::StreamFull,
            46 => Error::SnapshotNotFound,
            47 => Error::SnapshotStale { newest: offset_a },
            48 => Error::SnapshotMismatch { current: digest.try_into().ok() },
            49 => Error::SnapshotDiffers,
            50 => Error::SnapshotIncomplete,
            51 => Error::NotKept,
            52 => Error::NameInUse,
            53 => Error::HasForks,
            54 => Error::AttributesTooLarge,
            55 => Error::AttributesMismatch,
            56 => Error::TooManyTimers,
            57 => Error::TimerNotFound,
            58 => Error::TimerConditionUnmet,
            59 => Error::TimerAfterExpiry,
            64 => Error::ForkSourceNotFound,
            65 => Error::ForkSourceGone,
            66 => Error::ForkContentTypeMismatch { expected: content_type() },
            67 => Error::ForkOffsetInvalid { tail: offset_a },
            68 => Error::ForkSubOffsetInvalid,
            69 => Error::TooManyForks,
            80 => Error::ClusterRefused { reason: text.into() },
            _ => Error::Malformed,
        }
    }
}
