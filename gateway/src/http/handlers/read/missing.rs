//! Lets an event stream wait for a stream that is not readable yet.

use ursula_common::backoff::{Backoff, Temporary as _};
use ursula_common::verb::ReadFrom;
use ursula_common::{Check, Error, Offset};
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{Format, ReadParts, Reconnect};

use crate::app::App;
use crate::cluster::pages::SpanError;
use crate::http::handlers::event_stream::{End, EventSink};

/// Pauses between the attempts to read a stream that is not readable yet. They stay short, since they delay its first message.
const AWAIT_BACKOFF: Backoff = Backoff::from_millis(50, 200);

/// Whether the error of the first attempt becomes the status of the response. An `EventSource` gives up after any status but 200.
pub(super) fn is_reported(error: &SpanError, parts: &ReadParts) -> bool {
    parts.reconnect != Reconnect::EventSourceClient && !is_transient(error, parts)
}

/// Returns when the stream can be described, unless an error is not transient. A read would reserve memory for a page each time.
pub(super) async fn await_stream(
    gateway: &App,
    sink: &mut EventSink,
    parts: &mut ReadParts,
    mut error: SpanError,
) -> Result<(), End> {
    let mut backoff = AWAIT_BACKOFF;
    while is_transient(&error, parts) {
        if is_missing(&error) && (parts.from == ReadFrom::Now || parts.last.is_some()) {
            // All that the stream will have is new. The id tells that to the next connection of an `EventSource`, too.
            (parts.from, parts.last) = (ReadFrom::Start, None);
            sink.send(sse::position(Offset::ZERO.into())).await?;
        }
        sink.wait(backoff.wait()).await?;
        match sink.wait(Box::pin(gateway.cluster.describe(&parts.key))).await? {
            // Base64 has to be announced in the response head, which has been sent. The client reconnects.
            Ok(info) if DataKind::of(&info.content_type) == DataKind::Base64 && parts.format == Format::Content => {
                return Err(End(None));
            }
            Ok(_) => return Ok(()),
            Err(next) => error = next.into(),
        }
    }
    Err(error.into())
}

/// Whether an event stream waits until the error is gone.
fn is_transient(error: &SpanError, parts: &ReadParts) -> bool {
    // Any other client has received a part of the stream, and has to learn that it is gone.
    let has_nothing =
        parts.reconnect == Reconnect::No || (parts.from, parts.check) == (ReadFrom::At(Offset::ZERO), Check::NONE);
    let is_temporary = matches!(error, SpanError::Cluster(error) if error.is_temporary());
    is_temporary || (is_missing(error) && parts.waits_for_stream && has_nothing)
}

fn is_missing(error: &SpanError) -> bool {
    matches!(error, SpanError::Cluster(Error::StreamNotFound | Error::BucketNotFound))
}
