//! Keeps the tails of one subscription between decisions. Before each decision it asks the leaders of the groups what changed,
//! so the decision sees every acknowledged append without a list of all streams. It is only a cache: any gateway can build it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use ursula_common::selection::Part;
use ursula_common::verb::Sieve;
use ursula_common::{Error, GroupId, Selection};
use ursula_subscriptions::{Linked, Sizes, Tail, Tails};

use super::lister::Lister;
use super::lookout::Lookout;
use crate::cluster::{ChangeCursor, ChangeSearch, Changes};

/// Names that are looked up at once.
const LOOKUPS_AT_ONCE: usize = 4096;

/// The streams of one subscription, and how far each group was asked. Its futures can be dropped: the next call goes
/// on where they were.
pub(super) struct Tracker {
    pub(super) tails: Tails,
    sizes: Sizes,
    linked: Option<Linked>,
    cursors: BTreeMap<GroupId, ChangeCursor>,
    /// The searches that must end before the tails are complete.
    searches: Vec<ChangeSearch>,
    /// The same for changes that were missed. They go beyond the window, because new events get turns there, too.
    gap_searches: Vec<ChangeSearch>,
    lookout: Lookout,
}

impl Tracker {
    pub(super) fn new(sizes: Sizes) -> Tracker {
        Tracker {
            tails: Tails::default(),
            sizes,
            linked: None,
            cursors: BTreeMap::new(),
            searches: Vec::new(),
            gap_searches: Vec::new(),
            lookout: Lookout::default(),
        }
    }

    pub(super) fn set_sizes(&mut self, sizes: Sizes) {
        self.sizes = sizes;
        self.tails.set_sizes(sizes);
    }

    /// Brings the tails up to date. They stay incomplete if they become [overfull](Tails::is_overfull).
    pub(super) async fn refresh(&mut self, lister: &Lister<'_>) -> Result<(), Error> {
        if self.linked.replace(lister.linked.clone()).as_ref() != Some(lister.linked) {
            self.cursors.clear();
        }

        let groups = lister.cluster.split(&lister.linked.short_selection(lister.bucket)).await?;
        let mut steps = Vec::new();
        for (group, selections) in &groups {
            let cursor = self.cursors.get(group).copied().unwrap_or(ChangeCursor::new(*group));
            steps.push((cursor, &selections[0]));
        }
        let (changes, cursors): (Vec<_>, Vec<_>) =
            ChangeCursor::step_all(lister.cluster, &steps).await?.into_iter().unzip();

        let mut begins_anew = groups.is_empty() || groups.len() != self.cursors.len();
        let mut changed = Vec::new();
        let mut gaps = Vec::new();
        for changes in changes {
            match changes {
                Changes::Began => begins_anew = true,
                Changes::Known(streams) => changed.extend(streams),
                Changes::DeletionsUnknown(search) => gaps.push(search),
            }
        }

        if begins_anew {
            self.tails = Tails::new(self.sizes, lister.linked.names().clone());
            self.gap_searches.clear();
        } else {
            self.note_gaps(lister, gaps).await?;
            for (name, info) in changed.into_iter().filter(|(name, _)| lister.linked.contains(name.as_str())) {
                match info {
                    Some(info) => self.tails.insert(name.as_str().into(), Tail::from(&info)),
                    None => self.tails.remove(name.as_str()),
                }
            }
        }

        self.cursors = groups.into_keys().zip(cursors).collect();
        self.lookout.look(lister, &mut self.tails).await;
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
                groups.contains(&search.group()) && search.next_name().is_some_and(|from| window.contains(from))
            });
            self.gap_searches.retain(|search| groups.contains(&search.group()) && search.next_name().is_some());

            if self.tails.unknown().next().is_some() {
                self.look_up(lister).await?;
            } else if self.is_complete() || self.tails.is_overfull(lister.state) {
                break;
            } else {
                self.read_pages(lister, &pattern).await?;
            }
        }
        self.tails.set_latest_time(self.cursors.values().map(ChangeCursor::time).max().unwrap_or_default());

        let is_everywhere = lister.linked.has_wildcard() && self.is_complete();
        self.tails.complete(self.cursors.values().map(ChangeCursor::time).min().filter(|_| is_everywhere));
        Ok(())
    }

    fn is_complete(&self) -> bool {
        self.searches.is_empty() && self.gap_searches.is_empty()
    }

    /// Plans the search in the groups that have forgotten their changes since a time. A search finds no deletions,
    /// so the known streams are looked up too.
    async fn note_gaps(&mut self, lister: &Lister<'_>, gaps: Vec<ChangeSearch>) -> Result<(), Error> {
        if gaps.is_empty() {
            return Ok(());
        }
        let names = self.tails.names().filter(|name| lister.linked.contains(name));
        let known = Selection::new(lister.bucket.clone(), names.map(|name| Part::name(&**name)).collect());
        let known = lister.cluster.split(&known).await?;

        for search in gaps {
            for part in known.get(&search.group()).into_iter().flatten().flat_map(Selection::parts) {
                self.tails.distrust(&part.text);
            }
            self.gap_searches.push(search);
        }
        Ok(())
    }

    fn search_window(&mut self, lister: &Lister<'_>, groups: &BTreeSet<GroupId>) {
        let first = &self.tails.window().from;
        let (of_open, of_closed) = lister.state.search_times_from(first);
        self.searches.clear();
        for group in groups {
            let search = |since, sieve| ChangeSearch::new(*group, since, sieve).starting_at(first);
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
        // A search must not move on while its page can still be dropped.
        let mut searches = [&self.searches[..], &self.gap_searches].concat();
        let pages = try_join_all(searches.iter_mut().map(|search| search.next_page(lister.cluster, pattern))).await?;
        self.gap_searches = searches.split_off(self.searches.len());
        self.searches = searches;

        let found = pages.into_iter().flatten().flatten();
        for (name, info) in found.filter(|(name, _)| lister.linked.contains(name.as_str())) {
            self.tails.insert(name.as_str().into(), Tail::from(&info));
        }

        Ok(())
    }
}
