//! The test suite of openraft for runtimes.

use openraft_rt::testing::Suite;

use super::*;

#[test]
fn passes_the_suite_of_openraft() {
    Suite::<Runtime>::test_all();
}
