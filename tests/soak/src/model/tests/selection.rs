//! Planted errors in the events of many streams.

use super::*;

struct Reader {
    history: History,
    view: View,
}

impl Reader {
    /// A reader of the stream 0, which has three messages.
    fn new(begin: Begin) -> Reader {
        let mut history = History::default();
        history.create(named("a"), 3);
        let mut reader = Reader { history, view: View::new(begin) };
        assert_eq!(reader.event(Lifecycle::Created, 0), None);
        reader
    }

    /// The same reader when it has everything.
    fn caught_up() -> Reader {
        let mut reader = Reader::new(Begin::Start);
        assert_eq!([reader.data(0, 0), reader.data(0, 1), reader.data(0, 2), reader.up_to_date()], [None; 4]);
        reader
    }

    fn data(&mut self, id: StreamId, index: usize) -> Option<ViolationKind> {
        let record = self.history.record(id, index);
        kind(self.view.data(&mut self.history, "a", &record, true))
    }

    fn event(&mut self, event: Lifecycle, index: usize) -> Option<ViolationKind> {
        kind(self.view.lifecycle(&self.history, event, "a", at(index)))
    }

    fn up_to_date(&mut self) -> Option<ViolationKind> {
        let since = self.history.tick();
        kind(self.view.up_to_date(&mut self.history, &Selection::default(), since))
    }
}

#[test]
fn reports_a_missing_message_also_after_skipped() {
    let mut reader = Reader::new(Begin::Start);
    assert_eq!(reader.data(0, 1), Some(Lost));
    reader.view.skipped(&mut reader.history);
    assert_eq!([reader.data(0, 0), reader.data(0, 2), reader.up_to_date()], [None, Some(Lost), Some(Stale)]);
}

#[test]
fn up_to_date_needs_only_acknowledged_messages() {
    let mut reader = Reader::caught_up();
    reader.history.append_sent(0);
    assert_eq!(reader.up_to_date(), None);
    reader.history.done(0, None).unwrap();
    assert_eq!(reader.up_to_date(), Some(Stale));
}

#[test]
fn allows_repeats_only_until_up_to_date_after_skipped() {
    let mut reader = Reader::caught_up();
    assert_eq!(reader.data(0, 2), Some(Twice));
    reader.view.skipped(&mut reader.history);
    assert_eq!([reader.data(0, 2), reader.up_to_date()], [None; 2]);
    reader.history.append(0);
    assert_eq!([reader.data(0, 3), reader.data(0, 3)], [None, Some(Twice)]);
}

#[test]
fn accepts_a_gap_only_after_its_trim_was_reported() {
    let mut reader = Reader::new(Begin::Start);
    assert_eq!(reader.event(Lifecycle::Trimmed, 1), Some(Invented));
    reader.history.trim(0, 1, true);
    assert_eq!([reader.data(0, 1), reader.event(Lifecycle::Trimmed, 1)], [Some(Lost), None]);
    assert_eq!([reader.data(0, 2), reader.data(0, 1)], [Some(Lost), None]);
    assert_eq!(reader.history.streams[0].excused, 1);
}

#[test]
fn requires_messages_from_where_the_reader_began() {
    let mut reader = Reader::new(Begin::Time(10));
    reader.history.read(0);
    assert_eq!([reader.data(0, 2), reader.data(0, 1)], [Some(Lost), None]);
    let mut reader = Reader::new(Begin::Start);
    reader.view = View::new(Begin::Now(reader.history.tick()));
    assert_eq!(reader.up_to_date(), None);
    reader.history.append(0);
    assert_eq!([reader.up_to_date(), reader.data(0, 3), reader.up_to_date()], [Some(Stale), None, None]);
}

#[test]
fn skipped_excuses_only_earlier_deletions() {
    let mut reader = Reader::caught_up();
    reader.view.skipped(&mut reader.history);
    reader.history.delete(0);
    assert_eq!(reader.up_to_date(), Some(Stale));
    reader.view.skipped(&mut reader.history);
    assert_eq!(reader.up_to_date(), None);
}

#[test]
fn requires_the_deletion_between_two_incarnations() {
    let recreated = || {
        let mut reader = Reader::caught_up();
        reader.history.delete(0);
        reader.history.create(named("a"), 1);
        reader
    };
    assert_eq!(recreated().data(1, 0), Some(Lost));
    let mut reader = recreated();
    assert_eq!([reader.event(Lifecycle::Deleted, 3), reader.data(1, 0)], [None; 2]);
    assert_eq!(
        [reader.up_to_date(), reader.event(Lifecycle::Created, 0), reader.up_to_date()],
        [Some(Stale), None, None]
    );
}

#[test]
fn reports_invented_and_missing_closes() {
    let mut reader = Reader::caught_up();
    assert_eq!([reader.event(Lifecycle::Closed, 3), reader.event(Lifecycle::Deleted, 3)], [Some(Invented); 2]);
    reader.history.close_sent(0);
    reader.history.done(0, None).unwrap();
    assert_eq!(
        [reader.up_to_date(), reader.event(Lifecycle::Closed, 3), reader.up_to_date()],
        [Some(Stale), None, None]
    );
}
