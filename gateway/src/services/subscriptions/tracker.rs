//! Keeps the tails of one subscription between decisions. Before each decision it asks the leaders of the groups what changed,
//! so the decision sees every acknowledged append without a list of all streams. It is only a cache: any gateway can build it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use ursula_common::selection::Part;
use ursula_common::verb::Sieve;
use ursula_common::{CommitPosition, Error, GroupId, Millis, Selection};
use ursula_subscriptions::{Linked, Sizes, Tail, Tails};

use super::lister::Lister;

/// Names that are looked up at once.
const LOOKUPS_AT_ONCE: usize = 4096;

/// The streams of one subscription, and how far each group was asked. Its futures can be dropped: the next call goes
/// on where they were.
pub(super) struct Tracker {
    pub(super) tails: Tails,
    sizes: Sizes,
    linked: Option<Linked>,
    positions: BTreeMap<GroupId, CommitPosition>,
    /// The searches that must end before the tails are complete.
    searches: Vec<Search>,
}

/// A search in one group for the streams of the pattern that changed since a time.
struct Search {
    group: GroupId,
    since: Millis,
    sieve: Sieve,
    /// Where the next page begins; `None` at the end.
    from: Option<String>,
}

impl Tracker {
    pub(super) fn new(sizes: Sizes) -> Tracker {
        Tracker { tails: Tails::default(), sizes, linked: None, positions: BTreeMap::new(), searches: Vec::new() }
    }

    /// Brings the tails up to date. They stay incomplete if they become [overfull](Tails::is_overfull).
    pub(super) async fn refresh(&mut self, lister: &Lister<'_>) -> Result<(), Error> {
        if self.linked.replace(lister.linked.clone()).as_ref() != Some(lister.linked) {
            self.positions.clear();
        }
        let groups = lister.cluster.split(&lister.linked.short_selection(lister.bucket)).await?;
        let mut questions = Vec::new();
        for (group, selections) in &groups {
            questions.push(lister.cluster.recent_streams(*group, &selections[0], self.positions.get(group).copied()));
        }
        let answers = try_join_all(questions).await?;
        let mut positions = BTreeMap::new();
        let mut changed = Vec::new();
        let mut gaps = BTreeMap::new();
        for (group, answer) in groups.keys().zip(answers) {
            positions.insert(*group, answer.position);
            match answer.changed {
                Some(streams) => changed.extend(streams),
                None => gaps.extend(self.positions.get(group).map(|before| (*group, before.time))),
            }
        }
        if positions.is_empty() || !positions.keys().eq(self.positions.keys()) {
            self.tails = Tails::new(self.sizes, lister.linked.names().clone());
        } else {
            self.note_gaps(lister, gaps).await?;
            for (name, info) in changed.into_iter().filter(|(name, _)| lister.linked.contains(name)) {
                match info {
                    Some(info) => self.tails.insert(name.into(), Tail::from(&info)),
                    None => self.tails.remove(&name),
                }
            }
        }
        self.positions = positions;
        self.settle(lister).await
    }

    /// Fits the tails to a state that this gateway has changed since the last refresh.
    pub(super) async fn settle(&mut self, lister: &Lister<'_>) -> Result<(), Error> {
        let pattern = Selection::new(lister.bucket.clone(), Vec::from_iter(lister.linked.pattern_part()));
        let groups: BTreeSet<GroupId> = lister.cluster.split(&pattern).await?.into_keys().collect();
        loop {
            self.tails.settle(lister.state);
            if self.tails.take_search() {
                self.search_window(lister, &groups);
            }
            let window = self.tails.window();
            self.searches.retain(|search| {
                groups.contains(&search.group) && search.from.as_ref().is_some_and(|from| window.contains(from))
            });
            if self.tails.unknown().next().is_some() {
                self.look_up(lister).await?;
            } else if self.searches.is_empty() || self.tails.is_overfull(lister.state) {
                break;
            } else {
                self.read_pages(lister, &pattern).await?;
            }
        }
        let is_everywhere = lister.linked.has_wildcard() && self.searches.is_empty();
        self.tails.complete(self.positions.values().map(|position| position.time).min().filter(|_| is_everywhere));
        Ok(())
    }

    /// Plans the search in the groups that have forgotten their changes since a time. A search finds no deletions and
    /// stays within the window, so the known streams are looked up too.
    async fn note_gaps(&mut self, lister: &Lister<'_>, gaps: BTreeMap<GroupId, Millis>) -> Result<(), Error> {
        if gaps.is_empty() {
            return Ok(());
        }
        let names = self.tails.names().filter(|name| lister.linked.contains(name));
        let known = Selection::new(lister.bucket.clone(), names.map(|name| Part::name(&**name)).collect());
        let known = lister.cluster.split(&known).await?;
        for (group, since) in gaps {
            for part in known.get(&group).into_iter().flatten().flat_map(Selection::parts) {
                self.tails.distrust(&part.text);
            }
            let from = Some(self.tails.window().from.to_string());
            self.searches.push(Search { group, since, sieve: Sieve::All, from });
        }
        Ok(())
    }

    fn search_window(&mut self, lister: &Lister<'_>, groups: &BTreeSet<GroupId>) {
        let first = &self.tails.window().from;
        let (of_open, of_closed) = lister.state.horizons_from(first);
        self.searches.clear();
        for group in groups {
            let search = |since, sieve| Search { group: *group, since, sieve, from: Some(first.to_string()) };
            self.searches.push(search(of_closed, Sieve::All));
            if of_open < of_closed {
                self.searches.push(search(of_open, Sieve::Open));
            }
        }
    }

    async fn look_up(&mut self, lister: &Lister<'_>) -> Result<(), Error> {
        let names: Vec<Arc<str>> = self.tails.unknown().take(LOOKUPS_AT_ONCE).cloned().collect();
        let mut found = BTreeMap::from_iter(lister.look_up(&names).await?);
        for name in names {
            match found.remove(&name) {
                Some(tail) => self.tails.insert(name, tail),
                None => self.tails.remove(&name),
            }
        }
        Ok(())
    }

    /// Reads the next page of each search.
    async fn read_pages(&mut self, lister: &Lister<'_>, pattern: &Selection) -> Result<(), Error> {
        let mut reads = Vec::new();
        for Search { group, since, sieve, from } in &self.searches {
            let from = from.as_deref().unwrap_or_default();
            reads.push(lister.cluster.list_changed(*group, pattern, (*since, *sieve), from));
        }
        let pages = try_join_all(reads).await?;
        for (search, page) in self.searches.iter_mut().zip(pages) {
            for (name, info) in page.streams.iter().filter(|(name, _)| lister.linked.contains(name.as_str())) {
                self.tails.insert(name.as_str().into(), Tail::from(info));
            }
            search.from = page.next;
        }
        Ok(())
    }
}
