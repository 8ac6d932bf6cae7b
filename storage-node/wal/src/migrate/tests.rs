//! Entries are listed with and without the summary of their segment.

use ursula_common::{GroupId, Offset, StreamId};

use crate::tests::{G, open};
use crate::{FaultIo, Location, ReadError, SegmentId};

#[test]
fn lists_all_entries_of_a_group() {
    let io = FaultIo::new(1 << 30);
    let (log, _) = open(&io, 1).expect("a log");
    let (mut appender, mut writer) = log.writer(0);
    let mut written: Vec<(Location, Vec<u8>)> = Vec::new();
    for index in 0..40 {
        let payload = vec![index as u8; 900];
        written.push((appender.append(G, index, &payload), payload));
        appender.append(GroupId(2), index, b"of another group");
        appender.slice(G, StreamId(4), Offset(index), b"bytes");
        writer.write(appender.take().expect("a batch")).expect("a write");
    }
    let segments: Vec<SegmentId> =
        log.segments().into_iter().filter(|(_, complete)| *complete).map(|(id, _)| id).collect();
    assert!(segments.len() > 1);
    let check = || {
        for segment in &segments {
            let own: Vec<Location> = written.iter().map(|(at, _)| *at).filter(|at| at.segment == *segment).collect();
            assert_eq!(log.entries(*segment, G).expect("entries"), own);
        }
    };
    check();
    while log.summarize().expect("a summary") {}
    check();
    for (at, payload) in &written {
        assert_eq!(log.read(*at).expect("a payload"), payload[..]);
    }
    assert!(matches!(log.entries(SegmentId(99), G), Err(ReadError::Gone(SegmentId(99)))));
}
