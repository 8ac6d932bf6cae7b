//! The encoding of a batch: golden bytes, round trips and damage.

use proptest::prelude::*;
use ursula_common::verb::{Ack, Append, BucketStep, Lifetime, Op, Producer, Reply, Retention, SagaStep};
use ursula_common::{BucketName, Check, ContentType, Error, Offset, SagaId, StreamKey, verb};

use super::*;

fn key() -> StreamKey {
    StreamKey::parse("default", "a/b").expect("a name")
}

fn commands() -> Vec<Command> {
    let append = Append {
        key: key(),
        content_type: Some(ContentType::parse("text/plain")),
        body: Bytes::from_static(b"hello"),
        close: true,
        producer: Some(Producer { id: "p".into(), epoch: 1, seq: 2 }),
        stream_seq: Some("s".into()),
        expected_offset: Some(Offset(0)),
        expected_check: Check::NONE,
    };
    let create = verb::Create {
        key: key(),
        content_type: None,
        lifetime: Lifetime::Ttl(60),
        closed: false,
        body: Bytes::from_static(b"first"),
        fork: Some(Box::new(verb::ForkFrom { source: key(), offset: Some(Offset(7)), sub_offset: 2 })),
        numbered: false,
        trimmed_bytes: 0,
        attributes: None,
        retention: Retention::default(),
    };
    let step = BucketStep {
        bucket: BucketName::default_bucket(),
        order: 3,
        ack: Ack::Quorum,
        keep_deleted: None,
        default_ttl: None,
    };
    let saga = |outcome| SagaStep { saga: SagaId(5), message: 2, outcome };
    let ops = [
        Op::Append(append),
        Op::Create(create),
        Op::Delete(key()),
        Op::Touch(key()),
        Op::Expire,
        Op::InstallBucket(step),
        Op::SagaStep(saga(Ok(Reply::Done))),
        Op::SagaStep(saga(Err(Error::NOT_HERE))),
    ];
    let origin = Origin { session: SessionId(0x0102_0304_0506_0708), seq: 300, acked: 2 };
    let command = |(n, op)| Command { at: Millis(1000 + n as u64), origin: (n == 0).then_some(origin), op };
    ops.into_iter().enumerate().map(command).collect()
}

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..3u64, 100..20_000u64, any::<u64>()]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Running clusters have these bytes in their logs: lines may be added, but never changed.
#[test]
fn golden_bytes() {
    let one = |index: usize| hex(&encode_batch(&commands()[index..=index]));
    assert_eq!(hex(&encode_batch(&[])), "01");
    // at, session, seq, acked; key, type, body, close, producer, stream-seq, expected offset.
    let append = [
        "010a4a08e807120e09080706050403020110ac0218021a351233",
        "0a0e0a0764656661756c741203612f62120a746578742f706c61696e1a0568656c6c6f20012a070a0170100118023201733800",
    ];
    assert_eq!(one(0), append.concat());
    assert_eq!(one(4), "010a0808ec071a03820400");
}

#[test]
fn decodes_what_it_encoded() {
    let bytes = Bytes::from(encode_batch(&commands()));
    assert_eq!(decode_batch(bytes), Ok(commands()));
    assert_eq!(decode_batch(Bytes::from(encode_batch(&[]))), Ok(Vec::new()));
}

#[test]
fn bodies_are_slices_of_the_batch() {
    let bytes = Bytes::from(encode_batch(&commands()));
    let decoded = decode_batch(bytes.clone()).expect("decoded");
    let Op::Append(append) = &decoded[0].op else { panic!("an append comes first") };
    assert!(bytes.as_ptr_range().contains(&append.body.as_ptr()));
}

/// Encoding returns the commands that decoding would return: for ops that came encoded, in a larger frame, and
/// for others.
#[test]
fn returns_the_commands_that_it_encoded() {
    let mut proposed = Proposed::default();
    for (n, command) in commands().into_iter().enumerate() {
        let frame = Bytes::from([b"before", &wire::encode_op(&command.op)[..], b"after"].concat());
        let encoded = frame.slice(6..frame.len() - 5);
        let op = wire::decode_op(encoded.clone()).expect("an op");
        proposed.push(Command { op, ..command }, (n % 4 != 1).then_some(encoded));
    }

    let (bytes, sealed) = proposed.encode();
    assert_eq!(bytes, encode_batch(&commands()));
    assert_eq!(sealed, commands());
    for command in &sealed[..2] {
        let (Op::Append(verb::Append { body, .. }) | Op::Create(verb::Create { body, .. })) = &command.op else {
            panic!("the first two have bodies")
        };
        assert!(bytes.as_ptr_range().contains(&body.as_ptr()));
    }
}

#[test]
fn rejects_other_versions() {
    assert_eq!(decode_batch(Bytes::new()), Err(CodecError::Damaged));
    assert_eq!(decode_batch(Bytes::from_static(&[2])), Err(CodecError::UnknownVersion(2)));
    assert_eq!(decode_batch(Bytes::from_static(&[1, 0x0a])), Err(CodecError::Damaged));
    // An entry without an op.
    assert_eq!(decode_batch(Bytes::from_static(&[1, 0x0a, 0])), Err(CodecError::Damaged));
}

#[test]
fn reads_damaged_bytes_as_the_message_does() {
    let whole = encode_batch(&commands()).split_off(1);
    assert_eq!(read_commands(&whole.clone().into()), Some(commands()));

    for (at, flip) in (0..whole.len()).flat_map(|at| [1, 2, 8, 16, 128].map(|flip| (at, flip))) {
        let mut flipped = whole.clone();
        flipped[at] ^= flip;

        let bytes = Bytes::from(flipped);
        if let Some(commands) = read_commands(&bytes) {
            assert_eq!(decode_commands(bytes), Ok(commands), "byte {at} ^ {flip}");
        }
    }
}

proptest! {
    #[test]
    fn writes_the_bytes_of_the_message(at in number(), origin in proptest::option::of([number(), number(), number()])) {
        let op = wire::encode_op(&Op::Expire).into();
        let of_message = origin.map(|[session, seq, acked]| schema::Origin { session, seq, acked });
        let message = schema::Batch { commands: vec![schema::Command { at, origin: of_message, op }] };

        let origin = origin.map(|[session, seq, acked]| Origin { session: SessionId(session), seq, acked });
        let commands = vec![Command { at: Millis(at), origin, op: Op::Expire }];
        prop_assert_eq!(&encode_batch(&commands)[1..], message.encode_to_vec());
        prop_assert_eq!(read_commands(&message.encode_to_vec().into()), Some(commands));
    }

    #[test]
    fn random_bytes_never_panic(noise: Vec<u8>) {
        let _ = decode_batch([&[VERSION], &noise[..]].concat().into());
    }

    #[test]
    fn damage_is_an_error_or_a_valid_batch(at in 0..1000usize, flip in 1..=255u8, cut in 0..1000usize) {
        let mut bytes = encode_batch(&commands());
        let (at, cut) = (at % bytes.len(), cut % bytes.len());
        bytes[at] ^= flip;
        if let Ok(other) = decode_batch(bytes.clone().into()) {
            prop_assert_eq!(decode_batch(encode_batch(&other).into()), Ok(other));
        }
        bytes.truncate(cut);
        let _ = decode_batch(bytes.into());
    }
}
