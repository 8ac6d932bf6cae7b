//! Checks that this node's object store has the packs of a group. A replica without them must not lead.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use ursula_cold::pack::PackId;
use ursula_cold::store::StoreError;

use super::Group;
use crate::history::object_store::ObjectStore;

/// Interval between checks for new packs.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between requests while the store lacks the packs or does not answer.
const AGAIN_INTERVAL: Duration = Duration::from_secs(10);
/// Interval between requests after the packs were found. Another leader may use another store later.
const SEEN_INTERVAL: Duration = Duration::from_secs(600);

/// Reason for a node without a store.
const WITHOUT_STORE: &str =
    "it has no `store`, but streams are offloaded: start it with the `store` of the other nodes";

/// Reports why this node cannot read the packs of a group, or `None` when it can again. Runs until the replica stops.
pub(crate) async fn watch_store(
    group: Rc<Group>,
    object_store: Option<ObjectStore>,
    report: impl Fn(Option<Arc<str>>),
) {
    let (mut seen, mut is_reported) = (None, false);
    loop {
        sleep(LOOK_INTERVAL).await;
        let Some(object_store) = &object_store else {
            if group.state.borrow().streams().offload_lag().is_none() {
                continue;
            }
            // Offloading never ends, and a process never gets a store later.
            return report(Some(WITHOUT_STORE.into()));
        };
        let newest = group.state.borrow().streams().catalogue().and_then(|packs| packs.newest().copied());
        let Some(newest) = newest.filter(|newest| seen != Some(newest.nonce)) else { continue };
        let pause = match object_store.has_history(PackId::of(group.id, &newest)).await {
            Ok(()) => {
                seen = Some(newest.nonce);
                if std::mem::take(&mut is_reported) {
                    report(None);
                }
                SEEN_INTERVAL
            }
            Err(StoreError::Foreign(why)) => {
                is_reported = true;
                report(Some(why.into()));
                AGAIN_INTERVAL
            }
            // Other errors do not report which packs the store has.
            Err(_) => AGAIN_INTERVAL,
        };
        sleep(pause).await;
    }
}
