//! Adds to a refusal of the server the command or the flag that helps. Decides by the code of the error and by the command line,
//! never by the wording of the server.

use super::command::StreamCommand;
use super::http::ServerFlags;
use super::other_buckets;
use crate::advice::Advice;
use crate::failure::Failure;
use crate::time_flag;

/// Adds the advice that is the same for all commands that use a gateway.
pub(crate) async fn for_any_command(failure: Failure, server: &ServerFlags) -> Failure {
    let hint = match failure.code.as_deref() {
        Some("bucket_not_found") => missing_bucket(server).await,
        Some("SUBSCRIPTION_NOT_FOUND") => {
            Some(format!("`{}` shows those that exist", server.in_bucket(Advice::new("subscription ls"))))
        }
        _ => None,
    };

    with_hint(without_request(failure), hint)
}

/// Adds the advice for a command of `ursula stream`.
pub(super) async fn for_stream_command(failure: Failure, server: &ServerFlags, command: &StreamCommand) -> Failure {
    let Some(name) = command.stream_name() else { return failure };
    let advised = |subcommand| server.in_bucket(Advice::new(subcommand).operand(name));

    let hint = match (failure.code.as_deref().unwrap_or_default(), command) {
        ("stream_not_found", StreamCommand::First { .. }) => other_buckets::find_stream(server, name).await,
        ("stream_not_found", _) => match other_buckets::find_stream(server, name).await {
            Some(elsewhere) => Some(elsewhere),
            None => Some(format!("create it with `{}`", advised("stream create"))),
        },
        ("stream_exists", StreamCommand::Create { .. }) => {
            Some(format!("`{}` shows its settings, such as the type for --content-type", advised("stream head")))
        }
        ("content_type_mismatch", StreamCommand::Append { .. }) => {
            Some("give this type with --content-type, or omit that flag".to_owned())
        }
        ("fork_content_type_mismatch", _) => Some("the flag for that is --content-type".to_owned()),
        ("attributes_mismatch", _) => Some(format!("`{}` shows them with their etag", advised("stream attributes"))),
        ("state_not_found", StreamCommand::State { .. }) => {
            Some(format!("`{}` previews a built-in fold", advised("stream state").flag("--fold", "count")))
        }
        ("state_not_found", StreamCommand::First { .. }) => {
            Some("name a fold with --fold, such as 'sum /cents'".to_owned())
        }
        ("invalid_query", _) if command.times().into_iter().any(is_unknown_position) => {
            Some("flags also take 14:32Z and 10m (ago)".to_owned())
        }
        _ => None,
    };

    with_hint(failure, hint)
}

/// Replaces the message for a missing stream or bucket, in which the server advises a request.
fn without_request(mut failure: Failure) -> Failure {
    let own_message = match failure.code.as_deref() {
        Some("stream_not_found") => "the stream does not exist (stream_not_found)",
        Some("bucket_not_found") => "the bucket does not exist (bucket_not_found)",
        _ => return failure,
    };

    if let Some(server_message) = failure.server_message.take() {
        failure.text = failure.text.replacen(&server_message, own_message, 1);
    }
    failure
}

async fn missing_bucket(server: &ServerFlags) -> Option<String> {
    // The URL may name the bucket, and leads nowhere while that is missing.
    let client = server.client_without_retries().ok()?;
    let (url, bucket) = client.server_and_bucket().await.ok()?;

    let create = server.at_url(Advice::new("bucket create").operand(bucket), &url);
    Some(format!("create it with `{create}`"))
}

/// Whether the value of a flag is neither a time nor an offset.
fn is_unknown_position(text: &str) -> bool {
    time_flag::past(text).is_err() && text.parse::<ursula_common::ClientOffset>().is_err()
}

fn with_hint(mut failure: Failure, hint: Option<String>) -> Failure {
    if let Some(hint) = hint {
        failure.text += &format!("; {hint}");
    }
    failure
}
