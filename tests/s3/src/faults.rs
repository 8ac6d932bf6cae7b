//! Faults of an S3 server: errors, lost responses and wrong bytes. Must not damage stored objects.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use s3s::{Body, HttpError, HttpResponse};

/// A fault of one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Fault {
    /// The connection ends without a response or an effect.
    Away,
    /// 503 `SlowDown` without an effect.
    SlowDown,
    /// 500 `InternalError`, although the request had its effect.
    FailsAfterwards,
    /// No response for a minute, and no effect.
    Silent,
    /// No response for a minute to the PUT of an object that stands for several packs, although it is stored.
    UnansweredMerge,
    /// The same for the PUT of any object.
    UnansweredPut,
    /// The response to a GET ends in the middle.
    Truncated,
    /// The response to a GET has a wrong bit.
    Corrupted,
    /// An outdated listing.
    StaleList,
    /// A listing like that of S3 Express: the first page is empty although others follow, and pages are not sorted.
    OddList,
    /// 412 to a PUT, although there is no such object.
    Precondition,
    /// 409 `ConditionalRequestConflict` to a PUT, except that of a probe.
    Conflict,
    /// 400 `ExpiredToken`.
    Expired,
    /// 404 `NoSuchBucket`.
    NoBucket,
    /// 501 `NotImplemented` to a PUT with a condition.
    Unconditional,
    /// 400 `InvalidRequest` to a PUT without a digest, as in buckets with a default retention.
    Undigested,
    /// 403 `AccessDenied` to a DELETE: a retention keeps the object.
    Retained,
    /// 403 `InvalidObjectState` to a GET: the object lies in an archive.
    Archived,
    /// 403 `AccessDenied` to a GET of an object, as without the permission to use its key of encryption.
    Forbidden,
}

/// Received requests, including those with a fault.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// PUT of an object.
    pub puts: u64,
    /// GET of an object.
    pub gets: u64,
    /// HEAD of an object.
    pub heads: u64,
    /// Listings.
    pub lists: u64,
    /// DELETE of an object.
    pub deletes: u64,
}

/// The faults that the server injects.
#[derive(Debug, Default)]
pub struct Faults(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// Used in turn, with the number of correct requests before each.
    planned: Vec<Fault>,
    every: u64,
    /// Faults of every suitable request for an object, by its path.
    pinned: HashMap<String, Fault>,
    /// Requests since faults were planned.
    seen: u64,
    happened: HashMap<Fault, u64>,
    counts: Counts,
    get_delay: Duration,
    round_trips: u64,
    /// Earlier listings, by request.
    listings: HashMap<String, Bytes>,
}

impl Faults {
    /// Injects the next of these faults, in turn, into every `every`th suitable request. An empty list ends all
    /// faults.
    pub fn plan(&self, faults: &[Fault], every: u64) {
        let mut inner = self.inner();
        (inner.planned, inner.every, inner.seen) = (faults.to_vec(), every.max(1), 0);
    }

    /// Injects a fault into every suitable request for an object, in place of planned ones. `None` ends that.
    pub fn pin(&self, key: &str, fault: Option<Fault>) {
        let path = format!("/{}/{key}", crate::S3::BUCKET);
        match fault {
            Some(fault) => self.inner().pinned.insert(path, fault),
            None => self.inner().pinned.remove(&path),
        };
    }

    /// The number of occurrences of a fault.
    pub fn happened(&self, fault: Fault) -> u64 {
        self.inner().happened.get(&fault).copied().unwrap_or(0)
    }

    /// The received requests.
    pub fn counts(&self) -> Counts {
        self.inner().counts
    }

    /// Delays each GET of an object.
    pub fn delay_gets(&self, delay: Duration) {
        self.inner().get_delay = delay;
    }

    /// The longest chain of delayed GETs so far, of which each arrived after the delay of the one before.
    pub fn round_trips(&self) -> u64 {
        self.inner().round_trips
    }

    async fn delay_get(&self) {
        let delay = self.inner().get_delay;
        if delay.is_zero() {
            return;
        }
        let earlier = self.round_trips();
        tokio::time::sleep(delay).await;
        let mut inner = self.inner();
        inner.round_trips = inner.round_trips.max(earlier + 1);
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forwards a request, with the next fault if one is due.
    pub(crate) async fn pass<F>(
        &self,
        request: Request<Incoming>,
        store: impl FnOnce(Request<Incoming>) -> F,
    ) -> Result<HttpResponse, HttpError>
    where
        F: Future<Output = Result<HttpResponse, HttpError>>,
    {
        let (method, headers) = (request.method().clone(), request.headers().clone());
        let listing = (method == Method::GET).then(|| request.uri().query().unwrap_or_default());
        let listing = listing.filter(|query| query.contains("list-type")).map(str::to_owned);
        let fault = self.next(&method, request.uri().path(), listing.as_deref(), &headers);
        if method == Method::GET && listing.is_none() {
            self.delay_get().await;
        }
        match fault {
            None => self.remember(listing, store(request).await?).await,
            Some(Fault::Away) => Err(HttpError::from_std_error("the connection ends".into())),
            Some(Fault::Silent | Fault::UnansweredMerge | Fault::UnansweredPut) => {
                if fault != Some(Fault::Silent) {
                    store(request).await?;
                }
                tokio::time::sleep(Duration::from_secs(60)).await;
                Err(HttpError::from_std_error("the connection ends".into()))
            }
            Some(Fault::SlowDown) => Ok(failure(StatusCode::SERVICE_UNAVAILABLE, "SlowDown")),
            Some(Fault::FailsAfterwards) => {
                // Reads the whole response, so that the request has its effect.
                drop(store(request).await?.into_body().collect().await);
                Ok(failure(StatusCode::INTERNAL_SERVER_ERROR, "InternalError"))
            }
            Some(Fault::Precondition) => Ok(failure(StatusCode::PRECONDITION_FAILED, "PreconditionFailed")),
            Some(Fault::Conflict) => Ok(failure(StatusCode::CONFLICT, "ConditionalRequestConflict")),
            Some(Fault::Expired) => Ok(failure(StatusCode::BAD_REQUEST, "ExpiredToken")),
            Some(Fault::NoBucket) => Ok(failure(StatusCode::NOT_FOUND, "NoSuchBucket")),
            Some(Fault::Unconditional) => Ok(failure(StatusCode::NOT_IMPLEMENTED, "NotImplemented")),
            Some(Fault::Undigested) => Ok(failure(StatusCode::BAD_REQUEST, "InvalidRequest")),
            Some(Fault::Retained | Fault::Forbidden) => Ok(failure(StatusCode::FORBIDDEN, "AccessDenied")),
            Some(Fault::Archived) => Ok(failure(StatusCode::FORBIDDEN, "InvalidObjectState")),
            Some(Fault::Truncated | Fault::Corrupted) => damaged(store(request).await?, fault).await,
            Some(Fault::OddList) => odd(store(request).await?, listing.as_deref().unwrap_or_default()).await,
            Some(Fault::StaleList) => {
                let known = listing.as_ref().and_then(|query| self.inner().listings.get(query).cloned());
                match known {
                    Some(known) => Ok(Response::new(Body::from(known))),
                    None => self.remember(listing, store(request).await?).await,
                }
            }
        }
    }

    /// Chooses the fault of the next request.
    fn next(&self, method: &Method, path: &str, listing: Option<&str>, headers: &HeaderMap) -> Option<Fault> {
        let mut inner = self.inner();
        let counts = &mut inner.counts;
        let count = match (method, listing) {
            (&Method::GET, Some(_)) => &mut counts.lists,
            (&Method::GET, None) => &mut counts.gets,
            (&Method::PUT, _) => &mut counts.puts,
            (&Method::DELETE, _) => &mut counts.deletes,
            _ => &mut counts.heads,
        };
        *count += 1;
        inner.seen += 1;
        let (number, every) = (inner.seen, inner.every);
        let planned = inner.planned.len() as u64;
        let due = (planned > 0 && number % every == 0).then(|| inner.planned[(number / every % planned) as usize]);
        let fits = |fault: &Fault| match fault {
            Fault::Truncated | Fault::Corrupted | Fault::Archived | Fault::Forbidden => {
                *method == Method::GET && listing.is_none()
            }
            Fault::StaleList | Fault::OddList => listing.is_some(),
            Fault::Conflict => *method == Method::PUT && !path.contains("/probes/"),
            Fault::Precondition | Fault::UnansweredPut => *method == Method::PUT,
            Fault::Unconditional => *method == Method::PUT && headers.contains_key("if-none-match"),
            Fault::Undigested => *method == Method::PUT && !headers.contains_key("content-md5"),
            Fault::UnansweredMerge => *method == Method::PUT && crate::is_merged(path),
            Fault::Retained => *method == Method::DELETE,
            _ => true,
        };
        let fault = inner.pinned.get(path).copied().or(due).filter(fits)?;
        *inner.happened.entry(fault).or_default() += 1;
        Some(fault)
    }

    /// Stores the response to a listing for later outdated ones.
    async fn remember(&self, listing: Option<String>, response: HttpResponse) -> Result<HttpResponse, HttpError> {
        let Some(query) = listing else { return Ok(response) };
        let (parts, body) = response.into_parts();
        let body = body.collect().await.map_err(HttpError::from_std_error)?.to_bytes();
        self.inner().listings.insert(query, body.clone());
        Ok(Response::from_parts(parts, Body::from(body)))
    }
}

/// An empty page that links to the requested one, or the requested one in reverse order.
async fn odd(response: HttpResponse, query: &str) -> Result<HttpResponse, HttpError> {
    if !response.status().is_success() {
        return Ok(response);
    }
    let page = response.into_body().collect().await.map_err(HttpError::from_std_error)?.to_bytes();
    let page = String::from_utf8_lossy(&page);
    let body = match query.contains("continuation-token=") {
        // This token is before every key.
        false => "<?xml version=\"1.0\"?><ListBucketResult><KeyCount>0</KeyCount><IsTruncated>true</IsTruncated>\
                  <NextContinuationToken>!</NextContinuationToken></ListBucketResult>"
            .to_owned(),
        true => reversed(&page).unwrap_or_else(|| page.into_owned()),
    };
    Ok(Response::new(Body::from(body)))
}

/// The page in reverse order; `None` if it is empty.
fn reversed(page: &str) -> Option<String> {
    let (head, rest) = page.split_once("<Contents>")?;
    let (objects, tail) = rest.rsplit_once("</Contents>")?;
    let between = "</Contents><Contents>";
    let objects: Vec<&str> = objects.rsplit(between).collect();
    Some(format!("{head}<Contents>{}</Contents>{tail}", objects.join(between)))
}

/// The response cut in half, or with a wrong bit.
async fn damaged(response: HttpResponse, fault: Option<Fault>) -> Result<HttpResponse, HttpError> {
    let (parts, body) = response.into_parts();
    let whole = body.collect().await.map_err(HttpError::from_std_error)?.to_bytes();
    let mut bytes = whole.to_vec();
    let middle = bytes.len() / 2;
    if fault == Some(Fault::Truncated) {
        bytes.truncate(middle);
    } else if let Some(byte) = bytes.get_mut(middle) {
        *byte ^= 1;
    }
    Ok(Response::from_parts(parts, Body::from(bytes)))
}

pub(crate) fn failure(status: StatusCode, code: &str) -> HttpResponse {
    let body = format!("<?xml version=\"1.0\"?><Error><Code>{code}</Code><Message>as planned</Message></Error>");
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    response
}
