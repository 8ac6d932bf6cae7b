//! The storage node's end of a call for tails: passes the orders of a gateway to the cores, and sends what they put into the
//! outbox. It takes orders only while the connection takes frames, so a stalled gateway holds one frame.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use ursula_common::metrics::OpenGauge;
use ursula_common::{Error, GroupId, StreamKey};
use ursula_proto::{TargetRef, v1};

use super::Messages;
use crate::groups::directory::Directory;
use crate::groups::reads;
use crate::groups::replica::Group;
use crate::groups::tails::{Outbox, Tail, TailGuard};
use crate::metrics::Metrics;
use crate::runtime::read_at_flush;

/// Limit of the tails of a call.
const TAILS_MAX: usize = 100_000;

struct Call {
    /// The tails that the gateway has not closed, by number.
    tails: HashMap<u64, (TailGuard, OpenGauge)>,
    outbox: Arc<Outbox>,
    directory: Directory,
    metrics: Arc<Metrics>,
}

/// Serves a call until its orders end.
pub(super) fn open(
    orders: Messages<v1::TailOrders>,
    directory: Directory,
    metrics: Arc<Metrics>,
) -> Messages<v1::TailFrame> {
    let outbox = Arc::new(Outbox::new(metrics.tail_bytes.clone()));
    let call = Call { tails: HashMap::new(), outbox: outbox.clone(), directory, metrics };

    let frames = stream::poll_fn(move |context| outbox.poll_frame(context).map(Some));
    read_at_flush(frames).map(Ok).take_until(call.take_orders(orders)).boxed()
}

/// Adds tails to a group. If it has no replica here, they are dropped, which tells their gateway.
async fn open_on_core(directory: &Directory, group: GroupId, tails: Vec<(StreamKey, Tail)>) {
    if !directory.has(group) {
        return tails.into_iter().for_each(|(_, tail)| tail.fail(Error::NOT_HERE));
    }

    let open = async move |group: Rc<Group>| {
        for (key, tail) in tails {
            reads::open_tail(&group, key, tail);
        }
    };
    drop(directory.on(group, open).await);
}

impl Call {
    async fn take_orders(mut self, mut orders: Messages<v1::TailOrders>) {
        while let Some(Ok(v1::TailOrders { opened, closed })) = orders.next().await {
            for number in closed {
                self.tails.remove(&number);
            }

            let mut by_group: BTreeMap<GroupId, Vec<(StreamKey, Tail)>> = BTreeMap::new();
            for order in opened {
                if let Some((target, tail)) = self.accept(order) {
                    by_group.entry(target.group).or_default().push((target.key, tail));
                }
            }

            // The next orders wait for these, so that thousands of tails that lag do not all find the frame full.
            join_all(by_group.into_iter().map(|(group, tails)| open_on_core(&self.directory, group, tails))).await;
        }
    }

    /// Answers an order. Returns its tail, unless that has failed already.
    fn accept(&mut self, order: v1::OpenTail) -> Option<(TargetRef, Tail)> {
        let request = order.request.unwrap_or_default();
        let (tail, guard) = Tail::new(order.tail, &request, order.credit_bytes, self.outbox.clone());
        self.outbox.accept(order.tail);

        match self.check(request) {
            Ok(target) => {
                self.tails.insert(order.tail, (guard, OpenGauge::new(self.metrics.tails.clone())));
                Some((target, tail))
            }
            Err(error) => {
                tail.fail(error);
                None
            }
        }
    }

    fn check(&self, request: v1::TailRequest) -> Result<TargetRef, Error> {
        if self.tails.len() >= TAILS_MAX {
            return Err(Error::Overloaded);
        }
        request.target.try_into()
    }
}
