//! Reads of a stream that is not readable yet: an event stream waits, and a client learns of a namesake that it may mean.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use ursula_common::backoff::{Backoff, Temporary as _};
use ursula_common::verb::ReadFrom;
use ursula_common::{Check, Error, Offset, StreamKey};
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{Format, Namesake, ReadParts, Reconnect, Refusal};

use crate::app::App;
use crate::cluster::pages::SpanError;
use crate::http::access::Caller;
use crate::http::handlers::event_stream::{End, EventSink};

/// Pauses between the attempts to read a stream that is not readable yet. They stay short, since they delay its first message.
const AWAIT_BACKOFF: Backoff = Backoff::from_millis(50, 200);
/// An event stream looks for a namesake after this time. Usually a writer creates its stream sooner.
const HINT_AFTER: Duration = Duration::from_secs(3);
/// How long the search for a namesake may delay a response.
const HINT_TIMEOUT: Duration = Duration::from_millis(500);

/// Adds to the refusal of a read the namesake of its stream, if that exists and the client may know it.
pub(super) async fn add_advice(gateway: &App, refusal: &mut Refusal, caller: &Caller, key: &StreamKey) {
    let Some(namesake) = refusal.error().and_then(|error| Namesake::after(error, key)) else { return };
    if caller.may_name(&namesake.0) && exists(gateway, &namesake).await {
        refusal.point_to(namesake);
    }
}

/// Most folders are no buckets, which the cache of their settings tells without a request.
async fn exists(gateway: &App, Namesake(key): &Namesake) -> bool {
    let cluster = &gateway.cluster;
    let look =
        async { cluster.known_bucket_settings(&key.bucket).await.is_some() && cluster.describe(key).await.is_ok() };
    timeout(HINT_TIMEOUT, look).await.unwrap_or(false)
}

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
    mut namesake: Option<Namesake>,
) -> Result<(), End> {
    let mut backoff = AWAIT_BACKOFF;
    let since = Instant::now();
    while is_transient(&error, parts) {
        if is_missing(&error) && (parts.from == ReadFrom::Now || parts.last.is_some()) {
            // All that the stream will have is new. The id tells that to the next connection of an `EventSource`, too.
            (parts.from, parts.last) = (ReadFrom::Start, None);
            sink.send(sse::position(Offset::ZERO.into())).await?;
        }

        if let Some(namesake) = namesake.take_if(|_| is_missing(&error) && since.elapsed() >= HINT_AFTER)
            && sink.wait(Box::pin(exists(gateway, &namesake))).await?
        {
            sink.send(namesake.comment(&parts.key)).await?;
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
