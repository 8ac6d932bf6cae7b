//! The state machine of these tests.

use futures_util::future::LocalBoxFuture;

use super::super::*;
use crate::disk::tables::Tables;
use crate::replication::transfer::Ranges;

/// Records the time stamps of all commands.
#[derive(Default)]
pub(super) struct Recorder {
    pub(super) stamps: Vec<u64>,
    /// Entries wait while this is locked.
    pub(super) gate: Rc<tokio::sync::Mutex<()>>,
}

impl StateMachine for Recorder {
    type Prepared = ();
    type Decoded = Vec<u64>;

    async fn prepare(this: &RefCell<Self>, _: &[Command]) -> io::Result<()> {
        let gate = this.borrow().gate.clone();
        drop(gate.lock().await);
        Ok(())
    }

    fn apply(&mut self, commands: Vec<Command>, (): (), _entry: Option<&LoggedEntry>) -> Vec<Answer> {
        let answer = |command: Command| {
            self.stamps.push(command.at.0);
            Answer::Done(Err(Error::StaleEpoch { current: self.stamps.len() as u64 }))
        };
        commands.into_iter().map(answer).collect()
    }

    fn freeze(this: &Rc<RefCell<Self>>) -> LocalBoxFuture<'static, io::Result<(StateParts, Option<Tables>)>> {
        let state: Vec<u8> = this.borrow().stamps.iter().flat_map(|at| at.to_be_bytes()).collect();
        let parts: StateParts = Box::new(move |put| put(&state));
        Box::pin(async { Ok((parts, None)) })
    }

    fn decode(state: Bytes, _: Tables) -> io::Result<Vec<u64>> {
        Ok(state.chunks(8).map(|at| u64::from_be_bytes(at.try_into().expect("eight bytes"))).collect())
    }

    fn unoffloaded_ranges(_: &Vec<u64>) -> Ranges {
        Box::new(std::iter::empty())
    }

    fn restore(&mut self, state: Vec<u64>, _places: GroupIndex) {
        self.stamps = state;
    }
}
