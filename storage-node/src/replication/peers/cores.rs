//! Tells the other end of a link whose entries it carries, so that the same core serves it there.

use tokio::runtime::Handle;
use tonic::metadata::{MetadataMap, MetadataValue};

use super::{Inner, Peers};

/// Metadata of a call: the core of the caller and the number of its cores, as `CORE/CORES`.
const CORE: &str = "ursula-core";
/// Metadata of a response: the connection is not on the thread of that core.
const OTHER_THREAD: &str = "ursula-other-thread";

impl Peers {
    /// Gives each core links of its own. Precedes the first link.
    pub(crate) fn set_cores(&self, cores: usize) {
        self.write().cores = Some(cores);
    }

    pub(super) fn cores(&self) -> usize {
        self.read().cores.unwrap_or(1)
    }

    pub(super) fn write_core(&self, core: Option<usize>, request: &mut MetadataMap) {
        if let Some((core, cores)) = core.zip(self.read().cores) {
            request.insert(CORE, format!("{core}/{cores}").parse().expect("invariant: numbers are ASCII"));
        }
    }

    /// The core here that owns all groups of a link, if there is one.
    pub(crate) fn core_of_link(&self, request: &MetadataMap) -> Option<usize> {
        let (core, cores) = request.get(CORE)?.to_str().ok()?.split_once('/')?;
        let (core, cores): (usize, usize) = (core.parse().ok()?, cores.parse().ok()?);
        let own = self.read().cores?;

        cores.is_multiple_of(own).then_some(core % own)
    }

    /// Tells the caller if its connection is not on the thread of `core`. Must be called by that connection.
    pub(crate) fn write_thread(&self, core: usize, response: &mut MetadataMap) {
        if self.0.thread_of(core).id() != Handle::current().id() {
            response.insert(OTHER_THREAD, MetadataValue::from_static("1"));
        }
    }
}

impl Inner {
    /// The cores of a simulation share one runtime.
    pub(super) fn thread_of(&self, core: usize) -> &Handle {
        let threads = self.workers.all();
        &threads[core % threads.len()]
    }
}

pub(super) fn is_on_other_thread(response: &MetadataMap) -> bool {
    response.contains_key(OTHER_THREAD)
}
