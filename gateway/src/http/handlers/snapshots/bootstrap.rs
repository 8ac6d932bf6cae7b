//! The newest snapshot of a stream and everything after it, in one response.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::BoxError;
use axum::body::Body;
use bytes::Bytes;
use futures_util::stream;
use http::request::Parts;
use http_body_util::BodyExt;
use ursula_common::verb::ReadFrom;
use ursula_common::{Error, StreamId, StreamKey};
use ursula_protocol::{Bootstrap as Writer, BootstrapForm, WantedSnapshot};

use super::content::{self, Content};
use crate::app::App;
use crate::http::handlers::answer::Answer;
use crate::http::handlers::compression::compress_snapshot;
use crate::http::handlers::read::whole;

pub(in crate::http::handlers) async fn bootstrap(
    gateway: &Arc<App>,
    key: StreamKey,
    form: BootstrapForm,
    head: &Parts,
) -> Answer<Body> {
    let bootstrap = Bootstrap::begin(gateway.clone(), key.clone(), form).await?;
    let response = bootstrap.writer.response().map(|()| bootstrap.into_body());

    Ok(compress_snapshot(gateway, &key, response, head).await)
}

/// The response body. Holds one page, of the snapshot or of the stream.
struct Bootstrap {
    gateway: Arc<App>,
    key: StreamKey,
    stream: StreamId,
    writer: Writer,
    /// Bytes to send before anything else.
    ready: VecDeque<Bytes>,
    /// Content of the current part that is not converted yet.
    content: Bytes,
    snapshot: Option<Content>,
    /// The offset at which the stream continues; `None` once that part has begun.
    from: Option<ReadFrom>,
    /// The part with the stream, up to its tail.
    rest: Option<Body>,
}

impl Bootstrap {
    /// Reads the first bytes, so that errors until then get a status of their own.
    async fn begin(gateway: Arc<App>, key: StreamKey, form: BootstrapForm) -> Result<Bootstrap, Error> {
        let (stream, opened) = content::open(&gateway, &key, WantedSnapshot::Newest, true).await?;
        let mut bootstrap = Bootstrap {
            gateway,
            key,
            stream: stream.id,
            writer: Writer::new(form, rand::random()),
            ready: VecDeque::new(),
            content: Bytes::new(),
            snapshot: None,
            from: Some(ReadFrom::Start),
            rest: None,
        };
        match opened {
            None => bootstrap.read_stream(ReadFrom::Start).await?,
            Some((info, mut content)) => {
                let is_json = bootstrap.writer.needs_check(&info) && content.is_json().await?;
                bootstrap.ready.push_back(bootstrap.writer.snapshot(&info, &stream.lineage, is_json));
                bootstrap.from = Some(ReadFrom::At(info.at));
                bootstrap.snapshot = Some(content);
            }
        }
        Ok(bootstrap)
    }

    async fn read_stream(&mut self, from: ReadFrom) -> Result<(), Error> {
        self.from = None;
        let page = self.gateway.pages.read(&self.key, from, true).await?;
        if page.info.id() != self.stream {
            return Err(Error::StreamNotFound);
        }
        self.ready.push_back(self.writer.stream(&page.whole_head(from, page.tail_at_least())));
        self.rest = Some(whole::body(self.gateway.clone(), self.key.clone(), page));
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Bytes>, BoxError> {
        loop {
            if let Some(bytes) = self.ready.pop_front() {
                return Ok(Some(bytes));
            }
            if !self.content.is_empty() {
                match self.writer.content(&mut self.content) {
                    bytes if bytes.is_empty() => continue,
                    bytes => return Ok(Some(bytes)),
                }
            }
            if let Some(content) = &mut self.snapshot {
                match content.next().await? {
                    Some(bytes) => {
                        self.content = bytes;
                        continue;
                    }
                    None => self.snapshot = None,
                }
            }
            if let Some(rest) = &mut self.rest {
                match rest.frame().await.transpose()?.map(|frame| frame.into_data()) {
                    Some(bytes) => {
                        self.content = bytes.unwrap_or_default();
                        continue;
                    }
                    None => self.rest = None,
                }
                return Ok(Some(self.writer.end()));
            }
            match self.from {
                Some(from) => self.read_stream(from).await?,
                None => return Ok(None),
            }
        }
    }

    fn into_body(self) -> Body {
        Body::from_stream(stream::try_unfold(self, async |mut bootstrap| {
            Ok::<_, BoxError>(bootstrap.next().await?.map(|bytes| (bytes, bootstrap)))
        }))
    }
}
