//! What the client reported, what the server had, and what readers received. Checks that they agree.

use std::collections::BTreeMap;
use std::ops::Range;

use ursula_client::{Error, Event, EventData, Offset};

/// What the client said about a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Stored,
    Refused,
    Unknown,
}

impl Fate {
    pub(super) fn of(error: &Error) -> Fate {
        if error.may_be_applied() { Fate::Unknown } else { Fate::Refused }
    }
}

/// Messages of one source keep their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Appends,
    Writer,
}

/// A message is its index in `sent`.
struct Sent {
    source: Source,
    /// The messages of the same call.
    call: Range<usize>,
    fate: Fate,
}

#[derive(Default)]
pub(super) struct Ledger {
    sent: Vec<Sent>,
    /// The messages of each stream that has had the name, read without faults before they were trimmed or deleted.
    pub(super) lives: Vec<Vec<Event>>,
    /// Conditional appends that succeeded: the messages, the condition and the result.
    pub(super) conditions: Vec<(Range<usize>, Offset, Offset)>,
    /// Events of readers, each with the end of the one before; `None` for the first one from the start.
    pub(super) received: Vec<(Option<Offset>, Event)>,
}

fn number(event: &Event) -> usize {
    event.json().expect("a number")
}

impl Ledger {
    /// New messages, whose fate is unknown so far.
    pub(super) fn send(&mut self, source: Source, count: usize) -> Range<usize> {
        let call = self.sent.len()..self.sent.len() + count;
        self.sent.extend(call.clone().map(|_| Sent { source, call: call.clone(), fate: Fate::Unknown }));
        call
    }

    pub(super) fn report(&mut self, messages: impl IntoIterator<Item = usize>, fate: Fate) {
        messages.into_iter().for_each(|message| self.sent[message].fate = fate);
    }

    pub(super) fn check(&self) {
        self.lives.iter().for_each(|life| self.check_order(life));
        let stored: BTreeMap<usize, &Event> = self.lives.iter().flatten().map(|event| (number(event), event)).collect();
        for (message, Sent { fate, .. }) in self.sent.iter().enumerate() {
            let is_stored = stored.contains_key(&message);
            assert!(*fate == Fate::Unknown || is_stored == (*fate == Fate::Stored), "{message} is not {fate:?}");
        }
        for (call, condition, end) in &self.conditions {
            let (first, last) = (stored[&call.start], stored[&(call.end - 1)]);
            assert!(first.offset == *condition || *condition == Offset::start() && self.is_first(first), "{first:?}");
            assert!(*end == last.next || end == condition, "{last:?} does not end at {end}");
        }
        self.received.iter().for_each(|(before, event)| self.check_received(before.as_ref(), event));
    }

    /// Each message is there once, after the earlier ones of its source, and together with the others of its call.
    fn check_order(&self, life: &[Event]) {
        let (numbers, mut last) = (life.iter().map(number).collect::<Vec<_>>(), BTreeMap::new());
        for (place, message) in numbers.iter().enumerate() {
            let Sent { source, call, .. } = &self.sent[*message];
            assert!(last.insert(source, message) < Some(message), "{message} is repeated or late in {numbers:?}");
            let around =
                place.checked_sub(message - call.start).and_then(|first| numbers.get(first..first + call.len()));
            assert_eq!(around, Some(&*call.clone().collect::<Vec<_>>()), "a call is split in {numbers:?}");
        }
    }

    fn check_received(&self, before: Option<&Offset>, event: &Event) {
        if let EventData::Snapshot(snapshot) = &event.data {
            assert_eq!(snapshot.json::<Offset>().expect("its own offset"), event.next);
            return assert_ne!(before, Some(&event.next), "a snapshot is repeated");
        }
        let Some(stored) = self.lives.iter().flatten().find(|stored| stored.offset == event.offset) else {
            // Its stream was gone before the model could read it.
            return assert_eq!(self.sent[number(event)].fate, Fate::Unknown, "{event:?}");
        };
        assert_eq!((&stored.data, &stored.next), (&event.data, &event.next));
        match before {
            Some(before) => assert!(*before == event.offset && !event.after_trim, "{event:?} follows {before}"),
            None => assert_eq!(event.after_trim, !self.is_first(event), "{event:?} is the first event"),
        }
    }

    fn is_first(&self, event: &Event) -> bool {
        self.lives.iter().any(|life| life.first().is_some_and(|first| first.offset == event.offset))
    }
}
