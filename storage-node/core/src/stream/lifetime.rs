//! The lifetime of a stream, and when the sweep must look at it.

use ursula_common::Millis;
use ursula_common::verb::Lifetime;

use super::{Life, Presence, Seconds, Stream};
use crate::retained::Retained;
use crate::skew::Skew;

impl Stream {
    /// When the stream expires, in the time of its group; `None` for never.
    pub(crate) fn deadline(&self, skew: Skew) -> Option<Millis> {
        self.deadline_with(|at| skew.group_time(at))
    }

    /// `translate` gives the time of the group for an absolute deadline.
    fn deadline_with(&self, translate: impl Fn(Millis) -> Millis) -> Option<Millis> {
        let kept_until = self.deletion().map(|deletion| deletion.kept_until);
        match self.life {
            Life::Forever => kept_until,
            // A run that sleeps is in use.
            Life::Ttl(_) | Life::DefaultTtl(_) if !self.pending_timers().is_empty() => None,
            // No client can renew the time to live of a soft-deleted stream.
            Life::Ttl(seconds) | Life::DefaultTtl(seconds) => {
                kept_until.or(Some(Millis(self.touched.0.saturating_add(seconds.get() * 1000))))
            }
            Life::Until => self.rare.as_ref()?.expires_at.iter().map(|(_, at)| translate(*at)).chain(kept_until).min(),
        }
    }

    /// When the sweep must first look at the stream: it expires, or its oldest records do. A skew can only delay that.
    pub(crate) fn due_at(&self) -> Option<Millis> {
        self.next_look(Millis(0), Skew::default())
    }

    /// When the sweep must look again, after a look at `now`.
    pub(crate) fn next_look(&self, now: Millis, skew: Skew) -> Option<Millis> {
        let old = self.retained().and_then(Retained::due_at);
        self.deadline_with(|at| skew.next_look(at, now)).into_iter().chain(old).min()
    }

    /// Whether the stream still holds expired records.
    pub(crate) fn has_expired_records(&self, now: Millis) -> bool {
        self.presence == Presence::Live
            && self.retained().is_some_and(|retained| retained.earliest_at(self.tail, now) > retained.earliest)
    }

    /// Whether the stream has expired and was not ended yet.
    pub(crate) fn due(&self, now: Millis, skew: Skew) -> bool {
        self.presence == Presence::Live && self.deadline(skew).is_some_and(|deadline| deadline <= now)
    }

    /// The lifetime, as the creator or the bucket of the stream gave it.
    pub(crate) fn lifetime(&self) -> Lifetime {
        let expires_at = || self.rare.as_ref()?.expires_at.clone();
        match self.life {
            Life::Forever => Lifetime::Forever,
            Life::Ttl(seconds) | Life::DefaultTtl(seconds) => Lifetime::Ttl(seconds.get()),
            Life::Until => expires_at().map_or(Lifetime::Forever, |(text, at)| Lifetime::ExpiresAt { text, at }),
        }
    }

    /// Whether the stream has this lifetime. Absolute times are compared as text.
    pub(crate) fn has_lifetime(&self, wanted: &Lifetime) -> bool {
        match (self.life, wanted) {
            (Life::Forever, Lifetime::Forever | Lifetime::NoDefault) | (Life::DefaultTtl(_), Lifetime::Forever) => true,
            (Life::Ttl(seconds) | Life::DefaultTtl(seconds), Lifetime::Ttl(wanted)) => seconds == Seconds::new(*wanted),
            (Life::Until, Lifetime::ExpiresAt { text: wanted, .. }) => {
                self.rare.as_ref().and_then(|rare| rare.expires_at.as_ref()).is_some_and(|(text, _)| text == wanted)
            }
            _ => false,
        }
    }

    pub(crate) fn set_lifetime(&mut self, lifetime: Lifetime) {
        let (life, expires_at) = match lifetime {
            Lifetime::Forever | Lifetime::NoDefault => (Life::Forever, None),
            Lifetime::Ttl(seconds) => (Life::Ttl(Seconds::new(seconds)), None),
            Lifetime::ExpiresAt { text, at } => (Life::Until, Some((text, at))),
        };

        self.life = life;
        if expires_at.is_some() || self.rare.is_some() {
            self.rare_mut().expires_at = expires_at;
        }
    }
}
