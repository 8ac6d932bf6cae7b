//! `ursula cluster find`: the group of a stream, and its nodes. Does not check if the stream exists.

use clap::Args;
use serde_json::json;
use ursula_common::StreamKey;
use ursula_common::name::DEFAULT_BUCKET;
use ursula_proto::Dialer;

use super::view::View;
use crate::failure::Failure;
use crate::output::Output;

/// Flags that name a stream.
#[derive(Debug, Args)]
pub(crate) struct FindFlags {
    /// Name of the stream, without its bucket.
    name: String,
    /// Bucket of the stream. The default is the bucket of /v1/stream/.
    #[arg(long, env = "URSULA_BUCKET", default_value = DEFAULT_BUCKET)]
    bucket: String,
}

pub(crate) async fn find(output: &Output, dialer: &Dialer, address: &str, flags: &FindFlags) -> Result<(), Failure> {
    let key =
        StreamKey::parse_stored(&flags.bucket, &flags.name).map_err(|error| Failure::refused(error.to_string()))?;
    let view = View::take(dialer, address).await?;
    let group = view.cluster.slots.group_of(&key);
    let leader = view.leader(group).map(|(node, _)| node);
    let replicas = view.cluster.groups.get(&group).map_or(&[][..], |record| &record.replicas);
    let mut text = format!("stream {:?} of bucket {:?} is in group {}\n", flags.name, flags.bucket, group.0);
    let mut nodes = Vec::new();
    for node in replicas {
        let address = view.cluster.nodes.get(node).map_or("", |record| &record.address);
        let state = match view.replica(*node, group) {
            _ if Some(*node) == leader => "leads",
            Some(_) => "follows",
            None => "does not serve the group",
        };
        text += &format!("node {} at {address} {state}\n", node.0);
        nodes.push(json!({ "id": node.0, "address": address, "state": state }));
    }
    if leader.is_none() {
        text += "no node leads the group: appends wait\n";
    }
    let value = json!({ "group": group.0, "leader": leader.map(|node| node.0), "nodes": nodes });
    output.result(&text, &value);
    Ok(())
}
