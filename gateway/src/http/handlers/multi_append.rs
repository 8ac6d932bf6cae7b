//! The handler of a request that appends to many streams. Each line has the permissions, the quotas, the audit and the metrics of a
//! plain append.

mod sequence;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::{join_all, join3};
use http::Response;
use http::request::Parts;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use ursula_common::Error;
use ursula_protocol::AppendOp;
use ursula_protocol::multi_append::{Line, MultiAppendParts, Outcome, Results};

use super::answer::Answer;
use super::appender::{Appender, conclude, is_audited, submit_all};
use super::upload::read_body;
use crate::app::App;
use crate::http::access::Caller;
use crate::timing::{Phase, waiting};
use sequence::Sequence;

/// The number of a line, and its outcome once it has one.
type LineOutcome = (usize, Option<Outcome>);

pub(super) async fn serve(
    gateway: &Arc<App>,
    parts: MultiAppendParts,
    caller: &Caller,
    head: &Parts,
    body: Body,
) -> Answer {
    let since = Instant::now();
    let appender = Appender { gateway, caller, head };
    let mut upload = read_body(gateway, &parts.bucket, head, body).await?;
    let lines = parts.lines(&upload.bytes)?;

    let lines_bytes = lines.iter().map(|(_, line)| line.as_ref().map_or(0, memory_of)).sum();
    if !upload.reserved.grow(lines_bytes) {
        return Err(Error::Overloaded.into());
    }

    let valid = lines.iter().filter_map(|(_, line)| line.as_ref().ok());
    let sizes = valid.map(|line| (&line.append.key.name, line.data.size()));
    gateway.observer.traffic.count_lines(&parts.bucket, caller.subject(), sizes);

    let mut slots: Vec<LineOutcome> = Vec::with_capacity(lines.len());
    // All have the index of each line.
    let mut appends: Vec<(usize, AppendOp)> = Vec::with_capacity(lines.len());
    let mut audited: Vec<(usize, Line)> = Vec::new();
    let mut sequences: BTreeMap<usize, Sequence> = BTreeMap::new();

    for (index, (number, line)) in lines.into_iter().enumerate() {
        let admit = |line: &Line| appender.admit(line, index == 0);
        let admitted = line.and_then(|line| match line.sequence {
            Some(sequence) => sequences.entry(sequence).or_default().add(index, line, admit),
            None if is_audited(&line) => admit(&line).map(|()| audited.push((index, line))),
            None => admit(&line).map(|()| appends.push((index, line.append.into_op(line.data)))),
        });

        slots.push((number, admitted.err().map(|rejection| Outcome::of(Err(rejection.into())))));
    }

    let slots = Mutex::new(slots);
    let finish = |index: usize, outcome| slots.lock()[index].1 = Some(outcome);
    let on_result = |number: usize, answer| {
        let (index, append) = &appends[number];
        finish(*index, Outcome::of(conclude(gateway, append, answer)));
    };
    let apply_alone = |(index, line)| {
        let (appender, finish) = (&appender, &finish);
        Box::pin(async move { finish(index, appender.apply(line).await) })
    };
    let apply_in_order = |sequence: Sequence| Box::pin(sequence.apply(&appender, &parts.bucket, &finish));

    // All ops are submitted in one poll, so those of a group share a frame and an entry.
    let batches = submit_all(gateway, &parts.bucket, &appends, &on_result);
    let alone = join_all(audited.into_iter().map(apply_alone));
    let all = join3(batches, alone, join_all(sequences.into_values().map(apply_in_order)));
    let all = waiting(Phase::Nodes, all);
    match parts.wait {
        // The ops of the other lines go on.
        Some(wait) => drop(timeout(wait, all).await),
        None => drop(all.await),
    }
    Ok(respond(&appender, &slots.into_inner(), since))
}

/// The memory that a line needs until it has its result. For a token that is far more than its text.
fn memory_of(line: &Line) -> usize {
    if is_audited(line) { 8 << 10 } else { 3 << 10 }
}

/// Counts each result as an append, so that rates and alerts are the same with plain appends. Logs the first failure.
fn respond(appender: &Appender<'_>, slots: &[LineOutcome], since: Instant) -> Response<Bytes> {
    let gateway = appender.gateway;
    let took = since.elapsed();
    let mut body = Results::with_capacity(slots.len());
    for (number, outcome) in slots {
        outcome.iter().for_each(|outcome| body.add(*number, outcome));
    }

    let statuses: Vec<_> = slots.iter().map(|(_, outcome)| outcome.as_ref().map(Outcome::status)).collect();
    for run in statuses.chunk_by(PartialEq::eq) {
        match run[0] {
            Some(status) => gateway.metrics.answered_lines(run.len(), status, took),
            None => gateway.metrics.late_lines.increment(run.len() as u64),
        }
    }

    let mut refusals = slots.iter().filter_map(|(_, outcome)| outcome.as_ref()?.result.as_ref().err());
    if let Some(failure) = refusals.find(|refusal| refusal.is_own_failure()) {
        gateway.failures.note(&appender.info(), since, Some(failure));
    }
    body.finish()
}
