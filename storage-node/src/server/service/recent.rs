//! Answers which streams have changed after a position, for one group or for several in one call.

use std::rc::Rc;

use futures_util::{StreamExt, stream};
use ursula_common::{Error, GroupId, Selection};
use ursula_proto::in_process::Messages;
use ursula_proto::v1::recent_of_group;
use ursula_proto::{encode_failure, v1};

use super::item;
use crate::groups::directory::Directory;
use crate::groups::reads;
use crate::groups::replica::Group;

/// Groups that work for one call at the same time.
const IN_FLIGHT_MAX: usize = 256;

/// One answer for each request, in the order in which the groups finish.
pub(super) fn of_groups(directory: Directory, requests: Vec<v1::ListRecentRequest>) -> Messages<v1::RecentOfGroup> {
    let answer = move |(index, request)| {
        let directory = directory.clone();
        async move {
            let result = match of_group(&directory, request).await {
                Ok(reply) => recent_of_group::Result::Reply(reply),
                Err(error) => recent_of_group::Result::Failure(encode_failure(error)),
            };
            Ok(v1::RecentOfGroup { request: index, result: Some(result) })
        }
    };

    stream::iter((0..).zip(requests)).map(answer).buffer_unordered(IN_FLIGHT_MAX).boxed()
}

pub(super) async fn of_group(
    directory: &Directory,
    request: v1::ListRecentRequest,
) -> Result<v1::ListRecentReply, Error> {
    let v1::ListRecentRequest { group, selection, after } = request;
    let selection = Selection::try_from(selection.ok_or(Error::Malformed)?)?;

    let list = async move |group: Rc<Group>| reads::recent(&group, selection, after.map(Into::into)).await;
    let answer = directory.on(GroupId(group), list).await?;
    let (position, changed) = answer.unwrap_or(Err(Error::Unavailable))?;

    let mut reply =
        v1::ListRecentReply { position: Some(position.into()), is_complete: changed.is_some(), ..Default::default() };
    for (name, info) in changed.into_iter().flatten() {
        match info {
            Some(info) => reply.items.push(item((name, info))),
            None => reply.removed.push(name.to_string()),
        }
    }

    Ok(reply)
}
