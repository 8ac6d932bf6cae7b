//! The loads of a group with seven siblings.

use super::*;

const HOME: LeaderPlace = LeaderPlace { siblings: 8, is_home: true };
const AWAY: LeaderPlace = LeaderPlace { siblings: 8, is_home: false };

/// The load after windows with these entries, requests and bytes.
fn load_after(place: LeaderPlace, windows: &[(u64, u64, u64)]) -> Load {
    let (mut meter, mut now, mut total) = (LoadMeter::default(), Instant::now(), Activity::default());
    meter.sample(now, total, place);

    for (entries, requests, bytes) in windows {
        now += SAMPLE_INTERVAL;
        total.entries += entries;
        total.requests += requests;
        total.bytes += bytes;
        meter.sample(now, total, place);
    }
    meter.load()
}

#[test]
fn many_small_entries_are_light_and_few_are_idle() {
    assert_eq!(load_after(HOME, &[(100, 400, 0); 2]), Load::Light);
    assert_eq!(load_after(HOME, &[(5, 5, 0); 2]), Load::Idle);
}

#[test]
fn full_entries_large_appends_and_many_reads_are_heavy() {
    assert_eq!(load_after(HOME, &[(100, 2400, 0); 2]), Load::Heavy);
    assert_eq!(load_after(HOME, &[(10, 10, 10 << 20); 2]), Load::Heavy);
    assert_eq!(load_after(HOME, &[(0, 1000, 0); 2]), Load::Heavy);
}

#[test]
fn a_single_burst_changes_nothing() {
    let (light, burst) = ((100, 400, 0), (100, 400, 16 << 20));

    assert_eq!(load_after(AWAY, &[light, light, burst, light, burst]), Load::Light);
    assert_eq!(load_after(HOME, &[light, (0, 0, 0), light]), Load::Idle);
}

#[test]
fn a_load_between_the_limits_moves_a_group_in_neither_direction() {
    let between = [(100, 2000, 0); 3];

    assert_eq!(load_after(HOME, &between), Load::Idle);
    assert_eq!(load_after(AWAY, &between), Load::Light);
}
