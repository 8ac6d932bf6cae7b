//! Writes a given number of bytes to many streams, as fast as the server accepts them.

use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::args::FillArgs;
use crate::target::{BYTES, Target};

/// How long a server may refuse an append because it is overloaded.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(20);

/// A plan of appends and its progress.
#[derive(Clone)]
pub(crate) struct Fill {
    args: FillArgs,
    target: Target,
    /// Appends that were acknowledged, and refusals that were retried.
    pub(crate) done: Arc<AtomicU64>,
    pub(crate) refused: Arc<AtomicU64>,
}

impl Fill {
    pub(crate) fn new(args: FillArgs, target: Target) -> Fill {
        let args = FillArgs { connections: args.connections.min(args.streams), ..args };
        Fill { args, target, done: Arc::default(), refused: Arc::default() }
    }

    /// Creates the streams.
    pub(crate) async fn create(&self) -> Result<(), Error> {
        self.target.create_streams(self.args.streams, BYTES).await
    }

    /// Appends everything; returns how long it took.
    pub(crate) async fn run(&self) -> Result<Duration, Error> {
        let begin = Instant::now();
        let mut tasks = JoinSet::new();
        for worker in 0..self.args.connections {
            let fill = self.clone();
            tasks.spawn(async move { fill.work(worker).await });
        }
        while let Some(ended) = tasks.join_next().await {
            ended.map_err(std::io::Error::other)??;
        }
        Ok(begin.elapsed())
    }

    /// The total number of appends.
    pub(crate) fn appends(&self) -> usize {
        self.args.total / self.args.bytes
    }

    /// The number of the stream that is at `place` at the end, and its size.
    pub(crate) fn stored(&self, place: usize) -> (usize, u64) {
        self.stored_after(place, self.appends_to(place))
    }

    /// The number of the stream that is at `place` about now.
    pub(crate) fn now(&self, place: usize) -> usize {
        self.stored_after(place, self.done.load(Ordering::Relaxed) as usize / self.args.streams).0
    }

    fn stored_after(&self, place: usize, appends: usize) -> (usize, u64) {
        let (generation, rest) = match self.appends_each() {
            // A full stream is replaced by the next append.
            Some(each) if appends > 0 => ((appends - 1) / each, (appends - 1) % each + 1),
            _ => (0, appends),
        };
        (self.stream(place, generation), (rest * self.args.bytes) as u64)
    }

    /// One connection, which has streams of its own.
    async fn work(self, worker: usize) -> Result<(), Error> {
        let mut connection = self.target.connection();
        let body = noise(self.args.bytes);
        let own = self.streams_of(worker);
        for turn in 0..self.appends_of(worker) {
            let place = worker + turn % own * self.args.connections;
            let before = turn / own;
            let generation = self.appends_each().map_or(0, |each| before / each);
            if self.appends_each().is_some_and(|each| before > 0 && before.is_multiple_of(each)) {
                let old = self.target.delete(self.stream(place, generation - 1));
                self.target.set_up(&mut connection, &old, |status| status < 300).await?;
                let new = self.target.put(self.stream(place, generation), BYTES);
                self.target.set_up(&mut connection, &new, |status| status < 300).await?;
            }
            let request = self.target.post(self.stream(place, generation), BYTES, &body);
            let begin = Instant::now();
            loop {
                let status = connection.exchange(&request).await?.status;
                match status {
                    0..300 => break,
                    429 | 503 if begin.elapsed() < PATIENCE => self.refused.fetch_add(1, Ordering::Relaxed),
                    _ => return Err(Error::Status(status)),
                };
                sleep(PAUSE).await;
            }
            self.done.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// The number of a stream, from its place and the number of streams that were there before.
    fn stream(&self, place: usize, generation: usize) -> usize {
        generation * self.args.streams + place
    }

    /// Appends that fill a stream.
    fn appends_each(&self) -> Option<usize> {
        self.args.stream_bytes.map(|bytes| bytes.div_ceil(self.args.bytes))
    }

    fn streams_of(&self, worker: usize) -> usize {
        (self.args.streams - worker).div_ceil(self.args.connections)
    }

    fn appends_of(&self, worker: usize) -> usize {
        let (appends, connections) = (self.appends(), self.args.connections);
        appends / connections + usize::from(worker < appends % connections)
    }

    fn appends_to(&self, place: usize) -> usize {
        let (worker, nth) = (place % self.args.connections, place / self.args.connections);
        let (appends, own) = (self.appends_of(worker), self.streams_of(worker));
        appends / own + usize::from(nth < appends % own)
    }
}

/// Bytes that do not shrink, so that a stream of large appends is as large as its objects.
fn noise(bytes: usize) -> Vec<u8> {
    let mut hasher = DefaultHasher::new();
    let words = (0..).flat_map(|number| {
        hasher.write_u64(number);
        hasher.finish().to_le_bytes()
    });
    words.take(bytes).collect()
}

#[cfg(test)]
mod tests;
