//! Handlers that find something among many streams: lists with details, and searches.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::join_all;
use http::request::Parts;
use tokio::time::{Instant, timeout};
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::verb::{ListOrder, ListPosition};
use ursula_common::work::Meter;
use ursula_common::{BucketName, CommitPosition, Error, Millis};
use ursula_protocol::follow::{FollowPosition, Origin};
use ursula_protocol::list::{self, Cursor, DetailsParts, Listed, QueryId};
use ursula_protocol::search::{self, SearchParts};

use super::answer::{Answer, HandlerError};
use crate::app::App;
use crate::cluster::listing::{Batch, Listing};
use crate::cluster::pages;
use crate::http::access::Caller;
use crate::http::quotas;
use crate::live::changes::CLOCKS_DIFFER;
use crate::services::search::Search;

/// How often one request for a list asks each group at most.
const ROUNDS_MAX: usize = 64;
/// How long a list waits for the position of a group, before it takes a time instead.
const INDEX_WAIT: Duration = Duration::from_secs(1);

/// Lists the streams that the caller can read.
pub(super) async fn list(gateway: &App, parts: DetailsParts, caller: &Caller) -> Answer {
    let DetailsParts { list, order, conditions, texts, at, until } = &parts;
    let (deadline, limit) = (Instant::now() + gateway.config.scan_timeout(), list.limit as usize);
    gateway.cluster.describe_bucket(&list.bucket).await?;
    let position = match list.after {
        None => Some(position_now(gateway, &list.bucket).await?),
        Some(_) => None,
    };

    let id = parts.id(gateway.cluster.id());
    let cursor = match order {
        ListOrder::Recent => cursor(gateway, list.after.as_deref(), id).await?,
        _ => Cursor { after: list.after.as_ref().map(ListPosition::named), ..Cursor::default() },
    };
    let selection = caller.selection(&list.bucket, &list.prefix);
    let mut listing = Listing::new(&gateway.cluster, selection, conditions, *order, cursor).between(*at, *until);
    let (mut listed, mut cut, mut meter) = (Vec::new(), None, Meter::default());
    // Few streams may be selected, and each round costs a call to every group.
    let is_sparse = !texts.is_empty() || (parts.is_selective() && *order != ListOrder::Recent);
    for _ in 0..ROUNDS_MAX {
        let wanted = if is_sparse { LIST_ITEMS_MAX as usize } else { limit - listed.len() };
        let Some(Batch { entries, cursor }) = listing.next(wanted).await? else { break };
        for one in entries {
            if listed.len() == limit {
                let after = listed.last().map(|last: &Listed| last.entry.position.clone());
                cut = Some(Cursor { after, ..cursor });
                break;
            }
            if parts.selects(&one.entry, &mut meter).await {
                listed.push(one);
            }
        }
        if listed.len() == limit || Instant::now() >= deadline {
            break;
        }
    }
    let next = cut.as_ref().or(listing.cursor()).and_then(|cursor| match order {
        ListOrder::Recent => Some(cursor.text(id)),
        _ => cursor.after.as_ref().map(|after| after.name.clone()),
    });
    Ok(list::page(&list.bucket, *order, &listed, next.as_deref(), position.as_deref(), |source| {
        caller.may_name(source)
    }))
}

/// A position before every change that a list lacks, if that list begins afterwards.
async fn position_now(gateway: &App, bucket: &BucketName) -> Result<String, Error> {
    // A group that cannot append may not know its index, and can still be listed.
    let earlier = CommitPosition::at(Millis(gateway.clock.now().0.saturating_sub(CLOCKS_DIFFER.as_millis() as u64)));
    let index = |group| async move {
        let index = timeout(INDEX_WAIT, gateway.cluster.read_index(group)).await;
        index.ok().and_then(Result::ok).unwrap_or(earlier)
    };

    let groups = join_all(gateway.cluster.data_group_ids().await?.into_iter().map(index)).await;
    Ok(FollowPosition { groups, search: None }.text(&Origin { cluster: gateway.cluster.id(), bucket }))
}

/// Searches the streams that the caller can read.
pub(super) async fn search(gateway: &App, parts: SearchParts, caller: &Caller, head: &Parts) -> Answer<Body> {
    gateway.cluster.describe_bucket(&parts.bucket).await?;
    let id = parts.id(gateway.cluster.id());
    let cursor = cursor(gateway, parts.after.as_deref(), id).await?;
    let selection = caller.selection(&parts.bucket, &parts.prefix);
    let mut search = Search::new(&gateway.cluster, &gateway.pages, &gateway.scanner, &parts, &selection);
    let next = search.run(cursor).await;
    quotas::count_scan(head.extensions.get(), search.budget.used());
    let response = search::response(id, next?.as_ref(), search.searched());
    let lines = search.lines.into_iter().map(|line| Bytes::from(line.text()));
    Ok(response.map(|()| pages::lazy_body(lines, search.reserved)))
}

async fn cursor(gateway: &App, after: Option<&str>, id: QueryId) -> Result<Cursor, HandlerError> {
    let Some(after) = after else { return Ok(Cursor::default()) };
    Ok(Cursor::parse(after, id, gateway.cluster.data_groups().await?)?)
}
