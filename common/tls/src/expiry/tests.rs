//! Tests of the time at which warnings begin.

use super::*;

#[test]
fn warns_for_14_days_or_the_last_quarter_of_a_short_life() {
    for (days, first_day) in [(365, 351), (8, 6)] {
        let validity = Validity { from: Millis(0), until: Millis(days * DAY_MS) };
        assert_eq!(validity.warning(Millis(first_day * DAY_MS - 1)), None);
        for (now, words) in [(first_day * DAY_MS, "expires on Jan"), (days * DAY_MS + 1, "has expired on Jan")] {
            assert!(validity.warning(Millis(now)).is_some_and(|warning| warning.starts_with(words)), "{days}: {words}");
        }
    }
}
