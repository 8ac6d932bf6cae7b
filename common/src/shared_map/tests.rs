//! Compares the map and its copies with the map of the standard library.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn behaves_like_a_tree_and_leaves_copies_alone(steps in prop::collection::vec((0..7u8, 0..40u8), 0..200)) {
        let (mut map, mut model, mut copies) = (SharedMap::default(), BTreeMap::new(), Vec::new());
        for (value, (step, key)) in steps.into_iter().enumerate() {
            match step {
                0..3 => assert_eq!(map.insert(key, value), model.insert(key, value)),
                3..5 => assert_eq!(map.remove(&key), model.remove(&key)),
                5 => assert_eq!(map.get_mut(&key).map(|known| *known += 1), model.get_mut(&key).map(|known| *known += 1)),
                _ => copies.push((map.clone(), model.clone())),
            }
            assert_eq!((map.len(), map.get(&key), map.first()), (model.len(), model.get(&key), model.first_key_value()));
            for from in [Bound::Included(&key), Bound::Excluded(&key), Bound::Unbounded] {
                assert!(map.iter_from(from).eq(model.range((from, Bound::Unbounded))));
            }
        }
        assert!(copies.iter().all(|(map, model)| map.iter().eq(model)));

        for (copy, copied) in &copies {
            let differing = (0..40).filter(|key| model.get(key) != copied.get(key));
            assert!(BTreeSet::from_iter(map.differences(copy)).into_iter().eq(differing));
        }
    }

    /// Copies share their hints, which each change makes wrong.
    #[test]
    fn hints_change_no_result(steps in proptest::collection::vec((0..4u8, 0..2usize, "[a-f]{1,2}"), 0..300)) {
        let mut maps = [SharedMap::<String, usize>::default(), SharedMap::default()];

        for (number, (step, which, name)) in steps.into_iter().enumerate() {
            match step {
                0 | 1 => drop(maps[which].insert(name.clone(), number)),
                2 => drop(maps[which].remove(name.as_str())),
                _ if number % 8 == 0 => maps[which] = maps[1 - which].clone(),
                _ => {}
            }

            for map in &mut maps {
                let expected = map.get(name.as_str()).copied();
                prop_assert_eq!(map.find(&name).copied(), expected);
                prop_assert_eq!(map.find_mut(&name).copied(), expected);
            }
        }
    }
}
