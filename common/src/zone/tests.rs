//! Valid and invalid names of zones.

use super::*;

#[test]
fn parses_names() {
    for name in ["a", "eu-central-1a", "Rack_7.b", &"z".repeat(63)] {
        assert_eq!(name.parse::<Zone>().as_ref().map(Zone::as_str), Ok(name));
    }
    for name in ["", " a", "a b", "a/b", "a\n", "zürich", &"z".repeat(64)] {
        assert!(name.parse::<Zone>().is_err_and(|error| error.starts_with("zone must be 1 to 63 ")), "{name}");
    }
}
