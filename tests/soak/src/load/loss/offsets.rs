//! Checks the offsets of the lost cluster in a restored stream, which has another incarnation number.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::client::{Client, Request};
use crate::load::caller::Caller;
use crate::load::read::EARLIEST;
use crate::load::{Shared, Stream};
use crate::model::fail;
use crate::record::{offset, place};
use crate::violation::{Violation, ViolationKind};

/// A stream with this incarnation number refuses all its old offsets after a restore.
const NUMBER_MAX: u64 = 1843;

/// The former offsets of a restored stream.
#[derive(Debug, Clone, Copy)]
pub(super) struct Former {
    number: u64,
    /// The restored tail.
    tail: u64,
}

impl Shared {
    /// Gives a stream its new incarnation number. `None` if its name is free, or belongs to an earlier stream.
    pub(super) async fn renumber(self: &Arc<Self>, stream: &Stream) -> Result<Option<Former>, Violation> {
        let old = stream.number.load(Ordering::SeqCst);
        let mut caller = Caller::new(self, stream.tag.stream as usize);
        let (head, _) = caller.send(&Request::new("HEAD", &stream.path), &[200, 404, 410]).await?;
        let Some((new, tail)) = head.header("stream-next-offset").and_then(place) else { return Ok(None) };
        if old != NUMBER_MAX {
            let path = format!("{}?offset={}", stream.path, offset(old, tail));
            if caller.get(&path, &[200, 410]).await?.status == 410 {
                return Ok(None);
            }
            if new <= old {
                return fail(ViolationKind::Stale, format!("its offsets have the number {new}, and had {old}"));
            }
        }
        stream.number.store(new, Ordering::SeqCst);
        Ok(Some(Former { number: old, tail }))
    }

    /// Checks that old offsets up to the restored tail address their records, and that later ones address no new records.
    pub(super) async fn check_former(
        &self,
        client: &mut Client,
        stream: &Stream,
        former: Former,
    ) -> Result<(), Violation> {
        let (middle, end) = {
            let ledger = stream.ledger();
            (ledger.boundary(ledger.records_until(former.tail) / 2), ledger.boundary(ledger.records()))
        };
        let valid = [middle, former.tail].into_iter().filter(|at| *at > 0 && former.number != NUMBER_MAX);
        for at in valid.chain([end.max(former.tail + 1)]) {
            let path = format!("{}?offset={}", stream.path, offset(former.number, at));
            let Some((since, response)) = self.ask(client, stream, &Request::new("GET", &path)).await? else { break };
            match (at <= former.tail, response.status) {
                (true, 410) => drop(self.take_gone(stream, since, at, response.header(EARLIEST))?),
                (true, _) => drop(self.take_page(stream, since, at, &response)?),
                (false, 410) => {}
                (false, status) => return fail(ViolationKind::Stale, format!("{status} for {path}, after {former:?}")),
            }
            self.checked.count("former_offsets");
        }
        Ok(())
    }
}
