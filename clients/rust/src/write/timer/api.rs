//! The requests that change a timer. All are safe to retry and to hedge.

use http::{Method, StatusCode};

use super::Timer;
use crate::transport::Transport;
use crate::transport::error::code;
use crate::transport::request::{Repeat, Request, encoded};
use crate::{Error, Stream};

/// The server refuses a change if the stream has an append of a later epoch of this producer.
#[derive(Debug, Clone)]
pub(crate) struct ProducerEpoch {
    pub(crate) id: String,
    pub(crate) epoch: u64,
}

/// The requests for one timer.
pub(crate) struct TimerApi<'a> {
    stream: &'a Stream,
    id: &'a str,
    transport: Transport,
    producer: Option<ProducerEpoch>,
}

impl<'a> TimerApi<'a> {
    pub(crate) fn new(stream: &'a Stream, id: &'a str) -> TimerApi<'a> {
        TimerApi { stream, id, transport: stream.transport().hedged(), producer: None }
    }

    pub(crate) fn fenced_by(self, producer: Option<ProducerEpoch>) -> TimerApi<'a> {
        TimerApi { producer, ..self }
    }

    pub(crate) fn without_retries(self) -> TimerApi<'a> {
        TimerApi { transport: self.transport.without_retries(), ..self }
    }

    pub(crate) async fn set(&self, timer: &Timer, key: &str) -> Result<(), Error> {
        let mut request = self.request(Method::PUT, Some(key)).await?;
        request.headers.push(("content-type", "application/json".to_owned()));
        request.body = timer.body()?;
        self.send(&request, &[StatusCode::CREATED, StatusCode::OK]).await
    }

    pub(crate) async fn cancel(&self, key: &str) -> Result<(), Error> {
        let request = self.request(Method::DELETE, Some(key)).await?;
        self.send(&request, &[StatusCode::NO_CONTENT]).await
    }

    /// Returns whether the timer is pending.
    pub(crate) async fn renew(&self) -> Result<bool, Error> {
        let request = self.request(Method::POST, None).await?;
        match self.send(&request, &[StatusCode::NO_CONTENT]).await {
            Err(error) if error.has_code(code::TIMER_NOT_FOUND) => Ok(false),
            sent => sent.map(|()| true),
        }
    }

    async fn request(&self, method: Method, key: Option<&str>) -> Result<Request, Error> {
        let mut path = format!("{}?id={}", self.stream.resource_path("timers").await?, encoded(self.id));
        if let Some(key) = key {
            path += &format!("&key={}", encoded(key));
        }
        let mut request = Request::new(method, path, Repeat::Idempotent);
        if let Some(ProducerEpoch { id, epoch }) = &self.producer {
            request.headers = vec![("producer-id", id.clone()), ("producer-epoch", epoch.to_string())];
        }
        Ok(request)
    }

    async fn send(&self, request: &Request, expected: &[StatusCode]) -> Result<(), Error> {
        let response = self.transport.send(request).await?;
        let is_from_gateway = expected.contains(&response.status) && response.body.is_empty();
        if is_from_gateway { Ok(()) } else { Err(Error::foreign(response.status)) }
    }
}

pub(crate) fn random_key() -> String {
    format!("{:032x}", rand::random::<u128>())
}
