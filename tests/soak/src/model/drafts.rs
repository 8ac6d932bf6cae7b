//! The model of an erasure by an attribute among forks whose sources may be deleted.

use rand::{Rng, RngExt as _};

/// The most streams of a family.
const DRAFTS_MAX: usize = 5;

/// A stream. Its index in the family is its name.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Draft {
    /// An earlier stream that it is a fork of.
    pub(crate) source: Option<usize>,
    /// The value of its attribute.
    pub(crate) owner: Option<&'static str>,
    /// Whether it is deleted before the erasure.
    pub(crate) is_deleted: bool,
}

impl Draft {
    /// The owner whose streams are erased.
    pub(crate) const ERASED: &str = "ada";

    /// A stream with some forks.
    pub(crate) fn family(random: &mut impl Rng) -> Vec<Draft> {
        let count = random.random_range(2..=DRAFTS_MAX);
        let draft = |index: usize| Draft {
            source: (index > 0).then(|| random.random_range(0..index)),
            owner: [Some(Draft::ERASED), Some("bob"), None][random.random_range(0..3)],
            is_deleted: random.random_bool(0.5),
        };
        (0..count).map(draft).collect()
    }

    /// Whether it has events of the erased owner, its own or inherited ones.
    pub(crate) fn is_erased(&self, family: &[Draft]) -> bool {
        self.owner == Some(Draft::ERASED) || self.source.is_some_and(|source| family[source].is_erased(family))
    }
}
