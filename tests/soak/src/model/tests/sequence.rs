//! The model of lines for one stream.

use super::*;
use crate::model::sequence::Fate::{Refused, Stored, Unknown};
use crate::model::sequence::Sequences;

#[test]
fn finds_each_way_in_which_lines_can_be_stored_wrongly() {
    let mut model = Sequences::default();
    model.add(&[(0, Stored), (1, Unknown), (2, Unknown), (3, Refused)]);
    model.add(&[(4, Stored)]);

    for (content, expected) in [
        (&[0, 4][..], None),
        (&[0, 1, 4, 2], None),
        (&[0], Some(Lost)),
        (&[0, 1, 1, 4], Some(Twice)),
        (&[0, 2, 4], Some(Gap)),
        (&[0, 2, 1, 4], Some(Reordered)),
        (&[4, 0], Some(Reordered)),
        (&[0, 1, 2, 3, 4], Some(Invented)),
    ] {
        assert_eq!(model.check(content).err().map(|violation| violation.kind), expected, "{content:?}");
    }
}
