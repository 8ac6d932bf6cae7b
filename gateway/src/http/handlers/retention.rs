//! Handlers that change the lifetime and the retention of existing streams, a page at a time, or list what that would
//! remove. A request can always be repeated: it leaves out the streams that have the new values.

use axum::body::Body;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::request::Parts;
use ursula_common::verb::{ChangeRetention, Incarnation, Lifetime, ListOrder, ListPosition, Op, StreamInfo};
use ursula_common::{Error, Selection, StreamKey};
use ursula_protocol::ProtocolError;
use ursula_protocol::list::Cursor;
use ursula_protocol::retention::{self, Previewed, RetentionParts};
use ursula_tokens::Permission;

use super::answer::{Answer, HandlerError, changed_if};
use super::streams::require_no_body;
use crate::app::App;
use crate::cluster::listing::Listing;
use crate::http::access::Caller;
use crate::services::folds::FoldRequestError;

/// The streams of a request that are handled at the same time.
const AT_ONCE: usize = 64;

/// A stream that a request alters.
struct Selected {
    op: ChangeRetention,
    info: StreamInfo,
}

pub(super) async fn preview(gateway: &App, parts: &RetentionParts, caller: &Caller) -> Answer {
    caller.permit_on_part(Permission::Delete, &parts.bucket, &parts.part)?;
    let (page, next) = select(gateway, parts).await?;

    let previews = Vec::from_iter(page.iter().map(|selected| preview_stream(gateway, selected)));
    let previews: Vec<_> = stream::iter(previews).buffered(AT_ONCE).try_collect().await?;
    Ok(retention::preview(&Vec::from_iter(previews.into_iter().flatten()), next))
}

pub(super) async fn change(gateway: &App, parts: &RetentionParts, caller: &Caller, head: &Parts, body: Body) -> Answer {
    caller.permit_on_part(Permission::Delete, &parts.bucket, &parts.part)?;
    require_no_body(gateway, head, body, retention::with_body).await?;

    let (page, next) = select(gateway, parts).await?;
    if let Some(stricter) = page.iter().find(|selected| selected.is_stricter() && !parts.is_confirmed) {
        return Err(ProtocolError::ConfirmationRequired(stricter.key().name.to_string()).into());
    }

    let trimmed = page.iter().filter(|Selected { op, info }| op.change.trims_sooner(info.retention));
    let saves = Vec::from_iter(trimmed.map(|selected| save_state(gateway, selected, parts.may_lose_state)));
    stream::iter(saves).buffer_unordered(AT_ONCE).try_collect::<()>().await?;

    let ops = Vec::from_iter(page.into_iter().map(|selected| Op::ChangeRetention(Box::new(selected.op))));
    let submits = Vec::from_iter(ops.iter().map(|op| gateway.cluster.submit(op)));
    let mut results = stream::iter(submits).buffer_unordered(AT_ONCE);
    let mut changed = 0;
    while let Some(result) = results.next().await {
        match result {
            Ok(_) => changed += 1,
            Err(error) if has_ended(&error) && !parts.part.is_name => {}
            // Neither depends on the stream.
            Err(error @ (Error::UpgradePending | Error::WritesStopped)) if changed == 0 => return Err(error.into()),
            Err(error) if ops.len() == 1 => return Err(error.into()),
            Err(_) => return Err(Error::OutcomeUnknown.into()),
        }
    }
    Ok(changed_if(changed > 0, retention::changed(changed, next)))
}

impl Selected {
    fn key(&self) -> &StreamKey {
        &self.op.stream.key
    }

    fn is_stricter(&self) -> bool {
        self.op.change.is_stricter(&self.info)
    }
}

/// The streams of a page that the request alters, and the name after which the next page begins.
async fn select(gateway: &App, parts: &RetentionParts) -> Result<(Vec<Selected>, Option<String>), HandlerError> {
    parts.check_time(gateway.clock.system_time())?;
    let (streams, next) = list(gateway, parts).await?;

    let lasting = match parts.change.lifetime {
        Lifetime::Forever | Lifetime::NoDefault => Vec::new(),
        Lifetime::Ttl(_) | Lifetime::ExpiresAt { .. } => {
            gateway.subscriptions.dead_letter_streams(&parts.bucket).await?
        }
    };

    let mut page = Vec::new();
    for (key, info) in streams {
        let mut change = parts.change.clone();
        if lasting.iter().any(|name| **name == *key.name.as_str()) {
            if parts.part.is_name {
                let problem =
                    "has the dead letters of a subscription, which must not expire: give it a max-age instead";
                return Err(ProtocolError::InvalidQuery { name: "stream", problem }.into());
            }
            change.lifetime = Lifetime::Forever;
        }

        if change.alters(&info) {
            let op = ChangeRetention { stream: Incarnation { key, id: info.id }, change, boundaries: Vec::new() };
            page.push(Selected { op, info });
        }
    }
    Ok((page, next))
}

async fn list(gateway: &App, parts: &RetentionParts) -> Result<(Vec<(StreamKey, StreamInfo)>, Option<String>), Error> {
    let key = |name: &str| StreamKey::parse(parts.bucket.as_str(), name).map_err(|_| Error::Malformed);
    if parts.part.is_name {
        let key = key(&parts.part.text)?;
        let info = gateway.cluster.describe(&key).await?;
        return Ok((vec![(key, info)], None));
    }

    let selection = Selection::new(parts.bucket.clone(), vec![parts.part.clone()]);
    let cursor = Cursor { after: parts.after.clone().map(ListPosition::named), ..Cursor::default() };
    let mut listing = Listing::new(&gateway.cluster, selection, &[], ListOrder::Name, cursor);

    let mut streams = Vec::new();
    for listed in listing.next(parts.limit as usize).await?.into_iter().flat_map(|batch| batch.entries) {
        streams.push((key(&listed.entry.position.name)?, listed.entry.info.ok_or(Error::Malformed)?));
    }
    Ok((streams, listing.cursor().and_then(|cursor| Some(cursor.after.clone()?.name))))
}

/// `None` if the stream has ended meanwhile.
async fn preview_stream(gateway: &App, selected: &Selected) -> Result<Option<Previewed>, Error> {
    let name = selected.key().name.to_string();
    if !selected.is_stricter() {
        return Ok(Some(Previewed { name, stricter: false, expires: false, removed_bytes: 0 }));
    }

    match gateway.cluster.preview_retention(&selected.op).await {
        Ok(lost) => {
            Ok(Some(Previewed { name, stricter: true, expires: lost.expires, removed_bytes: lost.removed_bytes }))
        }
        Err(error) if has_ended(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Saves the state of a fold at the tail, because further records can expire right after the change.
async fn save_state(gateway: &App, selected: &Selected, may_lose_state: bool) -> Result<(), FoldRequestError> {
    match gateway.folds.before_trim(selected.key(), selected.info.tail, may_lose_state).await {
        Err(FoldRequestError::Refused(ProtocolError::StateNotSaved(reason))) => {
            Err(ProtocolError::StateNotSaved(format!("{:?}: {reason}", selected.key().name.as_str())).into())
        }
        saved => saved,
    }
}

fn has_ended(error: &Error) -> bool {
    matches!(error, Error::StreamNotFound | Error::StreamGone)
}
