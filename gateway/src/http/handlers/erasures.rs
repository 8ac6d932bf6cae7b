//! Handlers of erasures: erase streams for good, list what would be erased, and say whether an erasure is done.

use std::sync::Arc;

use ursula_common::{BucketName, Error, StreamKey};
use ursula_protocol::ProtocolError;
use ursula_protocol::erasure::{self, EraseParts, Erased, ErasureId, Phase, Position};
use ursula_tokens::Permission;

use super::answer::{Answer, HandlerError};
use crate::app::App;
use crate::http::access::Caller;
use crate::services::erasure::{self as service, ErasureError, Piece, Selector};

/// Erases one piece, or without a limit all of them.
pub(super) async fn erase(gateway: &Arc<App>, parts: EraseParts, caller: &Caller) -> Answer {
    let mut position = admit(gateway, &parts, caller, &[Phase::Check, Phase::Remove]).await?;
    let first_phase = position.phase;
    let purges = gateway.cluster.purges(None).await?;
    let cluster = gateway.cluster.id().ok_or(Error::Unavailable)?;
    let mut streams = 0;
    let last = loop {
        // What a piece has removed needs a purge, even if the client leaves.
        let piece = Box::pin(erase_piece(gateway.clone(), parts.clone(), caller.clone(), position));
        let piece = match gateway.audit.finish(piece).await {
            Ok(piece) => piece,
            Err(_) if streams > 0 => return Err(Error::OutcomeUnknown.into()),
            Err(error) => return Err(refusal(error, first_phase, caller)),
        };
        streams += piece.erased;
        match piece.next {
            Some(next) if parts.limit.is_none() => position = next,
            _ => break piece,
        }
    };
    let number = last.purge.unwrap_or(purges.last);
    let erased = Erased { streams, next: last.next.map(|next| next.text(parts.id(Some(cluster)))) };
    let status = erasure::Status { is_done: false, store_keeps_versions: purges.keeps_versions };
    Ok(erasure::described(ErasureId::new(cluster, number), number.after(purges.deadline), status, Some(erased)))
}

async fn erase_piece(
    gateway: Arc<App>,
    parts: EraseParts,
    caller: Caller,
    from: Position,
) -> Result<Piece, ErasureError> {
    // Slow requests name streams, also the forks in other buckets.
    let clear_slow = |bucket: &BucketName| gateway.observer.traffic.clear_slow(bucket);
    let admit_fork = |fork: &StreamKey| may_erase(&caller, fork).then(|| clear_slow(&fork.bucket)).is_some();

    let selector = Selector { cluster: &gateway.cluster, parts: &parts, may_erase: &admit_fork };
    let piece = service::erase_piece(selector, &gateway.subscriptions, from).await;
    clear_slow(&parts.bucket);
    piece
}

pub(super) async fn preview(gateway: &App, parts: &EraseParts, caller: &Caller) -> Answer {
    let from = admit(gateway, parts, caller, &[Phase::Preview]).await?;
    let selector = Selector { cluster: &gateway.cluster, parts, may_erase: &|key| may_erase(caller, key) };
    let (streams, next) =
        service::preview(selector, from).await.map_err(|error| refusal(error, Phase::Preview, caller))?;
    let next = next.map(|next| next.text(parts.id(gateway.cluster.id())));
    Ok(erasure::preview(&parts.bucket, &streams, next))
}

/// An erasure is known by its time alone, so it can be asked for after its bucket is deleted.
pub(super) async fn describe(gateway: &App, id: ErasureId) -> Answer {
    let purges = gateway.cluster.purges(Some(id.number)).await?;
    let is_known = gateway.cluster.id().is_some_and(|cluster| ErasureId::new(cluster, id.number) == id);
    if !is_known || id.number > purges.last {
        return Err(ProtocolError::ErasureNotFound.into());
    }

    let status = erasure::Status { is_done: id.number <= purges.done, store_keeps_versions: purges.keeps_versions };
    Ok(erasure::described(id, id.number.after(purges.deadline), status, None))
}

/// Checks a request that has these phases, and returns where it begins.
async fn admit(gateway: &App, parts: &EraseParts, caller: &Caller, phases: &[Phase]) -> Result<Position, HandlerError> {
    caller.permit_on_part(Permission::Erase, &parts.bucket, &parts.part)?;
    parts.check_time(gateway.clock.now())?;
    match &parts.after {
        Some(text) => Ok(Position::parse(text, parts.id(gateway.cluster.id()), phases)?),
        None => Ok(Position::start(phases[0])),
    }
}

fn may_erase(caller: &Caller, key: &StreamKey) -> bool {
    caller.permit_on(Permission::Erase, &key.bucket, key.name.as_str()).is_ok()
}

fn refusal(error: ErasureError, phase: Phase, caller: &Caller) -> HandlerError {
    match error {
        ErasureError::Forks(mut forks) => {
            forks.retain(|fork| caller.may_read(fork) || may_erase(caller, fork));
            erasure::has_forks(&forks, phase).into()
        }
        ErasureError::Forbidden => erasure::fork_forbidden(phase).into(),
        ErasureError::Subscription(refusal) => refusal.into(),
        ErasureError::Cluster(error) => error.into(),
    }
}
