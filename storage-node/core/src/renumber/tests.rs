//! The choice of the new number.

use ursula_common::verb::Lifetime;
use ursula_common::{ContentType, Millis, StreamId, StreamKey};

use super::*;
use crate::stream::Stream;

#[test]
fn numbers_rise_and_wrap_only_after_the_highest() {
    let highest = Offset::NUMBERS - 1;
    for random in [0, 1, 920, 921, u64::MAX] {
        for number in 0..highest {
            assert!((number + 1..=highest).contains(&next_number(number, random)), "{number} {random}");
        }
        assert!((1..highest).contains(&next_number(highest, random)), "{random}");
    }
}

#[test]
fn old_offsets_never_resolve_to_lower_ones() {
    let mut stream = Stream::new(StreamId(1), ContentType::default(), Lifetime::Forever, Millis(0));
    stream.tail = Offset(Offset::first_of(Offset::NUMBERS - 2).0 + 5);
    let (old, key) = (stream.tail, StreamKey::parse("default", "a").expect("a name"));
    let mut image = StreamMetadata { key, stream: Arc::new(stream) };
    for is_accepted in [true, false] {
        image.record_former();
        image.renumber(7);
        assert_eq!((image.stream.resolve(old) == image.tail(), image.tail() > old), (is_accepted, is_accepted));
    }
}
