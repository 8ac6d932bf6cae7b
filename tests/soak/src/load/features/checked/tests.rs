//! A run that has checked nothing is noticed.

use super::*;

#[test]
fn names_a_required_check_that_never_ran() {
    let checked = Checked::default();
    REQUIRED.into_iter().filter(|what| *what != "claims").for_each(|what| checked.count(what));
    assert_eq!(checked.missing(), Some("claims"));
    checked.count("claims");
    assert_eq!(checked.missing(), None);
}
