//! Applies lines in their order, and none after one that has failed.
//!
//! A group can hold an op back and accept the next one. So a line waits for the result of the line before it, unless it
//! continues the producer of that line: the stream itself then refuses it if it comes too early.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;
use tracing::debug;
use ursula_common::verb::{Op, OpResult, Producer};
use ursula_common::{BucketName, Error};
use ursula_protocol::multi_append::{Line, Outcome};
use ursula_protocol::{AppendOp, ProtocolError};

use crate::app::App;
use crate::http::handlers::appender::{Appender, conclude, is_audited, submit_all};

/// Groups stamp their appends on their own, so only the commit time orders those of different streams.
const BETWEEN_STREAMS: Duration = Duration::from_millis(1);

/// Takes the outcome of the line with this index.
type Finish<'a> = &'a (dyn Fn(usize, Outcome) + Sync);

/// The admitted lines of a sequence, each with its index in the request.
#[derive(Default)]
pub(super) struct Sequence {
    lines: Vec<(usize, Line)>,
    has_refused: bool,
}

impl Sequence {
    /// Adds a line, if it and all lines before it are admitted.
    pub(super) fn add(
        &mut self,
        index: usize,
        line: Line,
        admit: impl FnOnce(&Line) -> Result<(), ProtocolError>,
    ) -> Result<(), ProtocolError> {
        if self.has_refused {
            return Err(ProtocolError::EarlierLineFailed);
        }

        admit(&line).inspect_err(|_| self.has_refused = true)?;
        self.lines.push((index, line));
        Ok(())
    }

    pub(super) async fn apply(self, appender: &Appender<'_>, bucket: &BucketName, finish: Finish<'_>) {
        let mut lines = self.lines.into_iter().peekable();

        while let Some((index, line)) = lines.next() {
            let name = line.append.key.name.clone();

            let is_stored = if is_audited(&line) {
                let producer = line.append.producer().cloned();
                let outcome = appender.apply(line).await;
                let is_stored = match &outcome.result {
                    Ok(_) => true,
                    Err(refusal) => refusal.error().is_some_and(|error| confirms(error, producer.as_ref())),
                };
                finish(index, outcome);
                is_stored
            } else {
                let mut run = vec![(index, line)];
                while let Some(next) = lines.next_if(|(_, next)| joins(next, &run[run.len() - 1].1)) {
                    run.push(next);
                }

                let ops: Vec<_> =
                    run.into_iter().map(|(index, line)| (index, line.append.into_op(line.data))).collect();
                apply_run(appender.gateway, bucket, &ops, finish).await
            };

            if !is_stored {
                return lines.for_each(|(index, _)| finish(index, not_applied()));
            }
            if lines.peek().is_some_and(|(_, next)| next.append.key.name != name) {
                sleep(BETWEEN_STREAMS).await;
            }
        }
    }
}

/// Whether a line can be submitted together with the one before it.
fn joins(line: &Line, before: &Line) -> bool {
    !is_audited(line) && line.append.continues(&before.append)
}

/// Applies consecutive appends of one producer. Returns whether all are stored.
async fn apply_run(gateway: &App, bucket: &BucketName, mut run: &[(usize, AppendOp)], finish: Finish<'_>) -> bool {
    let mut width = run.len();

    while !run.is_empty() {
        let mut results = submit(gateway, bucket, &run[..width.min(run.len())]).await;
        let stored = results.iter().zip(run).take_while(|(result, (_, append))| is_stored(append, result)).count();

        // The refusal of a second attempt would hide that the outcome of the first one is unknown.
        let is_certain = !results.contains(&Err(Error::OutcomeUnknown));
        if stored > 0 && is_certain && results.get(stored).is_some_and(is_too_early) {
            debug!(situation = "overtaken_lines", "a line has reached its stream before the line before it");
            results.truncate(stored);
            width = width.div_ceil(2);
        }

        let (answered, rest) = run.split_at(results.len());
        for (position, ((index, append), result)) in answered.iter().zip(results).enumerate() {
            let follows_failure = position > 0 && is_too_early(&result);
            finish(
                *index,
                if follows_failure { not_applied() } else { Outcome::of(conclude(gateway, append, result)) },
            );
        }

        if stored < answered.len() {
            rest.iter().for_each(|(index, _)| finish(*index, not_applied()));
            return false;
        }
        run = rest;
    }
    true
}

/// Submits appends together, and returns their results in the same order.
async fn submit(gateway: &App, bucket: &BucketName, appends: &[(usize, AppendOp)]) -> Vec<OpResult> {
    let results = Mutex::new(vec![Err(Error::OutcomeUnknown); appends.len()]);
    let on_result = |position: usize, result| results.lock()[position] = result;

    submit_all(gateway, bucket, appends, &on_result).await;
    results.into_inner()
}

fn is_stored(append: &AppendOp, result: &OpResult) -> bool {
    let Op::Append(append) = &append.op else { return false };
    result.as_ref().err().is_none_or(|error| confirms(error, append.producer.as_ref()))
}

/// Whether a refusal says that an earlier copy of the append was stored before its stream was closed.
fn confirms(error: &Error, producer: Option<&Producer>) -> bool {
    let (Error::StreamClosed { producer: Some((epoch, last)), .. }, Some(own)) = (error, producer) else {
        return false;
    };
    *epoch == own.epoch && *last >= own.seq
}

/// Whether this is what a stream says to an append while it lacks the one before it.
fn is_too_early(result: &OpResult) -> bool {
    matches!(result, Err(Error::ProducerGap { .. } | Error::EpochStart | Error::StaleEpoch { .. }))
}

fn not_applied() -> Outcome {
    Outcome::of(Err(ProtocolError::EarlierLineFailed.into()))
}
