//! Which failed reads are reported as damage, and for which replica.

use std::path::Path;
use std::sync::Arc;

use tokio::task::LocalSet;
use ursula_wal::{FaultIo, Options};

use super::*;

const G: GroupId = GroupId(1);
const H: GroupId = GroupId(2);

/// A journal, and the groups that it has reported.
fn start(io: &FaultIo) -> (Journal, Rc<RefCell<Vec<GroupId>>>) {
    let options = Options { segment_bytes: 64 << 10, record_bytes_max: 8 << 10, groups_max: 4, ..Options::default() };
    let (dir, _) = LogDir::open(Arc::new(io.clone()), Path::new("log"), options).unwrap();
    let reports = Rc::new(RefCell::new(Vec::new()));
    let heard = reports.clone();
    let on_damage: OnDamage = Box::new(move |group, _| heard.borrow_mut().push(group));
    let journal = Journal::start(Runtime::default(), dir, 0, watch::channel(false).0, on_damage, Histogram::noop());
    (journal.unwrap(), reports)
}

#[tokio::test]
async fn reports_an_unreadable_entry() {
    let test = async {
        let io = FaultIo::new(1 << 30);
        let (journal, reports) = start(&io);
        let place = journal.append(G, 0, &[b"entry"]);
        io.fail_reads(2);
        journal.read_all(G, vec![place; 3]).await.unwrap();
        assert_eq!(reports.take(), []);
        io.break_sector(Path::new(&format!("log/{}.log", place.segment)), place.at.into());
        journal.read_all(G, vec![place]).await.unwrap_err();
        assert_eq!(reports.take(), [G]);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn drops_the_reports_of_a_removed_replica() {
    let test = async {
        let (journal, reports) = start(&FaultIo::new(1 << 30));
        let read = || Err::<(), _>(io::ErrorKind::InvalidData.into());
        for _ in 0..2 {
            let replica = journal.pinned();
            replica.blocking_read(G, read).await.unwrap_err();
            assert_eq!(reports.take(), [G]);
            journal.forget_group(G);
            replica.blocking_read(G, read).await.unwrap_err();
            replica.blocking_read(H, read).await.unwrap_err();
            assert_eq!(reports.take(), [H]);
        }
    };
    LocalSet::new().run_until(test).await;
}
