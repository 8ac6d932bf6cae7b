//! The default number of cores.

use super::*;
use crate::Formation;

#[test]
fn members_have_a_power_of_two_of_cores_with_two_groups_each() {
    // Three quarters of 2, 4, 16 and 64 processors.
    let cores = |groups| [1, 3, 12, 48].map(|usable| cores_of_member(usable, groups));

    assert_eq!(cores(1), [1, 1, 1, 1]);
    assert_eq!(cores(8), [1, 2, 4, 4]);
    assert_eq!(cores(24), [1, 2, 8, 8]);
    assert_eq!(cores(48), [1, 2, 8, 16]);
}

#[test]
fn a_setting_wins_over_the_number_of_groups() {
    let mut config = NodeConfig { cores: Some(7), ..NodeConfig::default() };

    config.choose_cores(Formation::Member);

    assert_eq!(config.cores, Some(7));
}
