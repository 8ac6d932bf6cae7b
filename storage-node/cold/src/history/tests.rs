//! Which objects form the chain, among others in the same folder.

use ursula_common::{ClusterId, GroupId, Millis};

use super::{History, Listed};
use crate::pack::{Head, Link, PackId};

/// An object with packs `first..=last`, its time and the object before it.
fn object(first: u64, last: u64, nonce: u64, made: u64, prev: Option<Link>) -> Listed {
    let id = PackId { group: GroupId(1), first, last, nonce };
    let head = Head { cluster: ClusterId(1), id, made: Millis(made), as_of: 0, prev, merged: None };
    Listed { id, bytes: 100, head: Ok(head) }
}

fn link(found: &Listed) -> Link {
    Link { id: found.id, hash: [found.id.nonce as u8; 32] }
}

/// Packs 1 to `count`, each linked to the one before.
fn chain(count: u64) -> Vec<Listed> {
    let mut chain: Vec<Listed> = Vec::new();
    for number in 1..=count {
        chain.push(object(number, number, number, 10 * number, chain.last().map(link)));
    }
    chain
}

/// An object that replaces a part of a chain.
fn merged(chain: &[Listed], first: u64, last: u64, nonce: u64) -> Listed {
    let mut merged = object(first, last, nonce, 10 * last, None);
    if let Ok(head) = &mut merged.head {
        head.prev = (first > 1).then(|| link(&chain[first as usize - 2]));
        head.merged = Some(link(&chain[last as usize - 1]));
    }
    merged
}

/// First pack, last pack and nonce of each object, and the gaps.
type Summary = (Vec<(u64, u64, u64)>, Vec<(u64, u64)>);

fn history(found: &[Listed]) -> Summary {
    let history = History::of(found);
    let objects = history.objects.iter().map(|object| {
        let id = object.head.id;
        (id.first, id.last, id.nonce)
    });
    (objects.collect(), history.missing.iter().map(|missing| (missing.first, missing.last)).collect())
}

fn damage(found: &mut Listed) {
    found.head = Err("is damaged: its last part".to_owned());
}

#[test]
fn packs_follow_each_other() {
    assert_eq!(history(&[]), (vec![], vec![]));
    assert_eq!(history(&chain(3)), (vec![(1, 1, 1), (2, 2, 2), (3, 3, 3)], vec![]));
    let hashes: Vec<_> = History::of(&chain(2)).objects.iter().map(|object| object.hash).collect();
    assert_eq!(hashes, [Some([1; 32]), None], "no pack names the newest");
}

#[test]
fn ignores_orphans() {
    let mut found = chain(3);
    let orphans = [object(2, 2, 77, 99, Some(link(&found[0]))), object(3, 3, 78, 5, Some(link(&found[1])))];
    found.extend(orphans);
    assert_eq!(history(&found).0, [(1, 1, 1), (2, 2, 2), (3, 3, 3)], "of several newest objects the latest");
}

/// Independent of the clocks of leaders: ops may have been acknowledged because the object that was planned last
/// is relevant.
#[test]
fn picks_the_newest_object_that_was_planned_last() {
    let mut found = chain(2);
    let before = link(&found[1]);
    for (nonce, made, as_of) in [(77, 99, 5), (78, 10, 7), (79, 50, 0)] {
        let mut newest = object(3, 3, nonce, made, Some(before));
        if let Ok(head) = &mut newest.head {
            head.as_of = as_of;
        }
        found.push(newest);
    }
    assert_eq!(history(&found).0, [(1, 1, 1), (2, 2, 2), (3, 3, 78)]);
}

#[test]
fn picks_the_newest_object_with_a_complete_chain() {
    let mut found = chain(3);
    found.push(object(3, 3, 78, 99, Some(Link { id: PackId { nonce: 55, ..found[1].id }, hash: [0; 32] })));
    assert_eq!(history(&found), (vec![(1, 1, 1), (2, 2, 2), (3, 3, 3)], vec![]));
}

#[test]
fn a_merged_object_replaces_its_sources() {
    let all = chain(6);
    let mut found = all.clone();
    found.extend([merged(&all, 1, 2, 50), merged(&all, 3, 5, 51)]);
    let whole = (vec![(1, 2, 50), (3, 5, 51), (6, 6, 6)], vec![]);
    assert_eq!(history(&found), whole);
    // The sources are deleted.
    found.retain(|object| object.id.first < object.id.last || object.id.last == 6);
    assert_eq!(history(&found), whole);
    // One source is deleted.
    let mut found = all.clone();
    found.push(merged(&all, 1, 4, 50));
    found.remove(1);
    assert_eq!(history(&found), (vec![(1, 4, 50), (5, 5, 5), (6, 6, 6)], vec![]));
    // An object with the same packs but other sources.
    let mut found = all.clone();
    let mut stranger = merged(&all, 1, 4, 50);
    if let Ok(head) = &mut stranger.head {
        head.merged = Some(Link { hash: [99; 32], ..link(&all[3]) });
    }
    found.push(stranger);
    assert_eq!(history(&found), history(&all));
}

/// Merged objects lack records that the newest pack declares unused, and it is unknown which of two newest packs
/// is relevant.
#[test]
fn prefers_replaced_objects_if_two_packs_are_newest() {
    let all = chain(6);
    let mut found = all.clone();
    found.extend([merged(&all, 1, 2, 50), merged(&all, 3, 5, 51), object(6, 6, 77, 5, Some(link(&all[4])))]);
    assert_eq!(history(&found), history(&all));
    let newest = found.iter().position(|object| object.id.nonce == 6).expect("it is there");
    damage(&mut found[newest]);
    let with_the_other = history(&found);
    assert_eq!((with_the_other.0.len(), with_the_other.0[5].2, with_the_other.1), (6, 77, vec![(6, 6)]));
    // A replaced object is deleted.
    found.remove(3);
    let makers: Vec<u64> = history(&found).0.iter().map(|(_, _, nonce)| *nonce).collect();
    assert_eq!(makers, [1, 2, 51, 77]);
}

/// Objects are deleted in any order, and the chain stays complete.
#[test]
fn the_chain_stays_complete_during_garbage_collection() {
    let all = chain(6);
    let wide = [merged(&all, 1, 2, 50), merged(&all, 3, 4, 51), merged(&all, 1, 4, 52)];
    for gone in 0..1u32 << 6 {
        let mut found: Vec<Listed> = wide[2..].to_vec();
        let replaced = all[..4].iter().chain(&wide[..2]);
        let left = replaced.zip(0..).filter(|(_, place)| gone & (1 << place) == 0);
        found.extend(left.map(|(object, _)| object.clone()).chain(all[4..].iter().cloned()));
        let history = history(&found);
        assert_eq!(history.1, [], "without {gone:06b}");
        assert_eq!(history.0.last(), Some(&(6, 6, 6)));
    }
}

#[test]
fn reports_missing_packs() {
    let mut found = chain(5);
    found.remove(2);
    assert_eq!(history(&found), (vec![(1, 1, 1), (2, 2, 2), (4, 4, 4), (5, 5, 5)], vec![(3, 3)]));
    let mut found = chain(5);
    found.drain(1..3);
    assert_eq!(history(&found), (vec![(1, 1, 1), (4, 4, 4), (5, 5, 5)], vec![(2, 2), (3, 3)]));
    let mut found = chain(3);
    found.remove(0);
    assert_eq!(history(&found), (vec![(2, 2, 2), (3, 3, 3)], vec![(1, 1)]));
}

#[test]
fn reports_damaged_packs_as_missing() {
    let mut found = chain(4);
    damage(&mut found[1]);
    assert_eq!(history(&found), (vec![(1, 1, 1), (3, 3, 3), (4, 4, 4)], vec![(2, 2)]));
    let mut found = chain(4);
    damage(&mut found[3]);
    assert_eq!(history(&found), (vec![(1, 1, 1), (2, 2, 2), (3, 3, 3)], vec![(4, 4)]), "also if it is the newest");
    found.iter_mut().for_each(damage);
    assert_eq!(history(&found), (vec![], vec![(1, 1), (2, 2), (3, 3), (4, 4)]));
}

#[test]
fn an_orphan_does_not_hide_the_damage_of_the_newest_pack() {
    let all = chain(3);
    let mut found = all.clone();
    found.push(object(3, 3, 77, 25, Some(link(&all[1]))));
    damage(&mut found[2]);
    assert_eq!(history(&found), (vec![(1, 1, 1), (2, 2, 2), (3, 3, 77)], vec![(3, 3)]));

    found.push(merged(&all, 3, 3, 50));
    assert_eq!(history(&found), (vec![(1, 1, 1), (2, 2, 2), (3, 3, 50)], vec![]), "it was rebuilt");
}

#[test]
fn a_chain_up_to_a_time_prefers_replaced_objects() {
    let mut found = chain(4);
    found.push(merged(&found, 1, 3, 9));
    let nonces = |objects: &[super::Object]| objects.iter().map(|object| object.head.id.nonce).collect::<Vec<_>>();
    let until = |found: &[Listed], at| {
        let history = History::until(found, Millis(at));
        assert_eq!(history.missing, []);
        (nonces(&history.objects), nonces(&history.later))
    };
    assert_eq!(until(&found, 25), (vec![1, 2], vec![3, 4]));
    assert_eq!(until(&found, 30), (vec![1, 2, 3], vec![4]));
    found.remove(0);
    assert_eq!(until(&found, 25), (vec![], vec![9, 4]), "the replaced ones are incomplete");
}

#[test]
fn prefers_a_rebuilt_object_to_the_one_that_it_replaces() {
    let mut found = chain(3);
    let mut rebuilt = merged(&found, 2, 2, 77);
    rebuilt.bytes += 100;
    rebuilt.head.as_mut().expect("a head").made.0 += 100;
    found.push(rebuilt);
    assert_eq!(history(&found), (vec![(1, 1, 1), (2, 2, 77), (3, 3, 3)], vec![]));
}
