//! The size of a stream.

use super::*;

#[test]
fn a_stream_stays_small() {
    assert!(size_of::<Stream>() <= 96, "{} bytes", size_of::<Stream>());
}
