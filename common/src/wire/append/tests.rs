//! Appends are written and read exactly as their message would be.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::wire::encode_op;

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..3u64, 100..20_000u64, any::<u64>()]
}

prop_compose! {
    /// Some break a limit.
    fn append()(
        bucket in "b[12]",
        name in "[aé]{1,80}(/b|//00000000000000ff)?",
        content_type in option::of("text/plain|application/json| a/b;c |x"),
        body in prop_oneof![Just(Vec::new()), vec(any::<u8>(), 0..300)],
        close in any::<bool>(),
        producer in option::of(("p?|q{250,260}", number(), number())),
        stream_seq in option::of("s?|t{250,260}"),
        (expected_offset, expected_check) in (option::of(number()), prop_oneof![Just(0), 0..=Check::MAX.0]),
    ) -> verb::Op {
        verb::Op::Append(Append {
            key: StreamKey::parse_any(&bucket, &name).expect("a name"),
            content_type: content_type.as_deref().map(ContentType::parse),
            body: body.into(),
            close,
            producer: producer.map(|(id, epoch, seq)| Producer { id: id.into(), epoch, seq }),
            stream_seq: stream_seq.map(Arc::from),
            expected_offset: expected_offset.map(Offset),
            expected_check: Check(expected_check),
        })
    }
}

fn by_message(bytes: &Bytes) -> Result<(verb::Op, bool), Error> {
    let op = Op::decode(bytes.clone()).map_err(|_| Error::Malformed)?;
    let is_whole = op.encoded_len() == bytes.len();
    Ok((op.try_into()?, is_whole))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn agrees_with_the_message(ops in vec(append(), 1..6)) {
        let mut decoder = OpDecoder::default();

        for op in ops {
            let bytes = Bytes::from(encode_op(&op));
            prop_assert_eq!(&bytes, &Op::from(op.clone()).encode_to_vec());
            prop_assert_eq!(crate::wire::append_len(&op), bytes.len());

            prop_assert_eq!(decoder.decode(&bytes), by_message(&bytes));
            prop_assert_eq!(decoder.append(&bytes, &bytes).is_some(), by_message(&bytes).is_ok(), "no valid append needs the message");
        }
    }

    #[test]
    fn agrees_about_damaged_bytes(op in append(), flip in 1..=255u8) {
        let mut decoder = OpDecoder::default();
        let whole = encode_op(&op);

        for at in (0..whole.len()).filter(|at| *at < 30 || at + 30 > whole.len()) {
            let mut flipped = whole.clone();
            flipped[at] ^= flip;

            for bytes in [flipped, whole[..at].to_vec(), [&whole, &whole[..at]].concat()].map(Bytes::from) {
                prop_assert_eq!(decoder.decode(&bytes), by_message(&bytes));
            }
        }
    }
}
