//! Replies to appends are written and read exactly as their message would be.

use proptest::option;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::Check;

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..3u64, 100..20_000u64, any::<u64>()]
}

prop_compose! {
    fn appended()(
        tail in number(),
        check in prop_oneof![Just(0), 0..=Check::MAX.0],
        (closed, duplicate) in any::<(bool, bool)>(),
        producer in option::of((number(), number())),
    ) -> Result<Reply, Error> {
        Ok(Reply::Appended(verb::Appended { tail: Offset(tail), check: Check(check), closed, duplicate, producer }))
    }
}

fn by_message(bytes: &[u8]) -> Result<Result<Reply, Error>, Error> {
    Outcome::decode(bytes).map_err(|_| Error::Malformed)?.try_into()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn agrees_with_the_message(outcome in appended()) {
        let bytes = encode(&outcome);

        prop_assert_eq!(&bytes, &Outcome::from(outcome.clone()).encode_to_vec());
        prop_assert_eq!(read_appended(Reader(&bytes)).map(Reply::Appended), outcome.ok());
    }

    #[test]
    fn agrees_about_damaged_bytes(outcome in appended(), flip in 1..=255u8) {
        let whole = encode(&outcome);

        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= flip;

            for bytes in [flipped, whole[..at].to_vec(), [&whole, &whole[..at]].concat()] {
                prop_assert_eq!(decode(&bytes), by_message(&bytes));
            }
        }
    }
}
