//! Finds the folders whose work lies beyond the window of a large backlog, so that they get turns before the window comes to
//! them. It reads one page now and then, and no decision depends on it.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use ursula_common::verb::Sieve;
use ursula_common::{Error, GroupId, Selection};
use ursula_subscriptions::{Tail, Tails, Window};

use super::lister::Lister;
use crate::cluster::ChangeSearch;

/// The pause after a page is this multiple of the time that the page has taken.
const PAUSE_FACTOR: u32 = 8;
/// The pause after a look at all names.
const ROUND_PAUSE: Duration = Duration::from_millis(500);
const PAGE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Lookout {
    /// Those that this round has not finished, the next one first.
    searches: VecDeque<ChangeSearch>,
    next_look: Option<Instant>,
}

impl Lookout {
    /// Enters some streams of folders that have no turns, if that is due.
    pub(super) async fn look(&mut self, lister: &Lister<'_>, tails: &mut Tails) {
        if !tails.should_look_ahead() {
            *self = Lookout::default();
            return;
        }

        let began = Instant::now();
        if self.next_look.is_some_and(|at| began < at) {
            return;
        }

        // After a failure, the next round comes to that group again.
        drop(timeout(PAGE_TIMEOUT, self.read_page(lister, tails)).await);

        let pause = began.elapsed() * PAUSE_FACTOR;
        self.next_look = Some(Instant::now() + if self.searches.is_empty() { pause.max(ROUND_PAUSE) } else { pause });
    }

    async fn read_page(&mut self, lister: &Lister<'_>, tails: &mut Tails) -> Result<(), Error> {
        if self.searches.is_empty() {
            self.begin_round(lister, tails.window()).await?;
        }

        let Some(search) = self.searches.pop_front() else { return Ok(()) };
        let mut search = skip_folder_with_tickets(search, tails);

        let pattern = Selection::new(lister.bucket.clone(), Vec::from_iter(lister.linked.pattern_part()));
        let page = search.next_page(lister.cluster, &pattern).await?.unwrap_or_default();

        for (name, info) in page.iter().filter(|(name, _)| lister.linked.contains(name.as_str())) {
            if !tails.has_tickets(tails.folder_of(name.as_str())) {
                tails.insert(name.as_str().into(), Tail::from(info));
            }
        }

        if search.next_name().is_some() {
            self.searches.push_back(search);
        }
        Ok(())
    }

    /// Plans the searches after the window, and those before it.
    async fn begin_round(&mut self, lister: &Lister<'_>, window: &Window) -> Result<(), Error> {
        let (_, since) = lister.state.search_times_from("");
        let groups = lister.cluster.data_group_ids().await?;
        let before = if window.from.is_empty() { None } else { Some("") };

        for first in window.until.as_deref().into_iter().chain(before) {
            let search = |group: &GroupId| ChangeSearch::new(*group, since, Sieve::All).starting_at(first);
            self.searches.extend(groups.iter().map(search));
        }
        Ok(())
    }
}

fn skip_folder_with_tickets(search: ChangeSearch, tails: &Tails) -> ChangeSearch {
    let folder = tails.folder_of(search.next_name().unwrap_or_default());
    let Some(name) = folder.strip_suffix('/').filter(|_| tails.has_tickets(folder)) else { return search };

    // `0` is the character after `/`.
    let after_folder = format!("{name}0");
    search.starting_at(&after_folder)
}
