//! Who may do what: compares the token of each request with what the request needs. Without keys everybody may do
//! everything.

pub(crate) mod address;
mod keys;
mod needs;
mod streams;

use std::borrow::Cow;
use std::io;
use std::sync::Arc;

use http::HeaderMap;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Error, Millis, Selection, StreamName};
use ursula_protocol::{self as protocol, ProtocolError, Request};
use ursula_tokens::{Permission, Scope, Token, TokenError};

use crate::cluster::Cluster;
use crate::config::GatewayConfig;
use crate::metrics::Metrics;
use keys::KeyRing;
use needs::{Need, needs};

/// The client of a request, as far as the gateway knows it.
#[derive(Debug, Clone, Default)]
pub(crate) enum Caller {
    /// The server is open, or the request needs no permission.
    #[default]
    Anybody,
    /// The holder of a valid token.
    Holder(Arc<Token>),
}

/// A part of a bucket that a client may list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Readable {
    /// What the names begin with.
    pub(crate) prefix: String,
    /// Whether only the stream with exactly this name counts.
    pub(crate) is_name: bool,
}

impl Caller {
    /// The token of the client.
    pub(crate) fn token(&self) -> Option<&Arc<Token>> {
        match self {
            Caller::Anybody => None,
            Caller::Holder(token) => Some(token),
        }
    }

    /// The parts of a bucket that the client may read, as far as they begin with `prefix`. No part contains another one.
    pub(crate) fn readable(&self, bucket: &BucketName, prefix: &str) -> Vec<Readable> {
        let all = || Readable { prefix: prefix.to_owned(), is_name: false };
        let Caller::Holder(token) = self else { return vec![all()] };
        let grants = token.grants.iter().filter(|grant| {
            grant.permissions.contains(&Permission::Read) && grant.bucket.as_ref().is_none_or(|own| own == bucket)
        });
        let mut parts: Vec<Readable> = grants
            .filter_map(|grant| match &grant.scope {
                Scope::Bucket => Some(all()),
                Scope::Prefix(own) if prefix.starts_with(&**own) => Some(all()),
                Scope::Prefix(own) => {
                    own.starts_with(prefix).then(|| Readable { prefix: own.to_string(), is_name: false })
                }
                Scope::Stream(name) => {
                    name.starts_with(prefix).then(|| Readable { prefix: name.to_string(), is_name: true })
                }
            })
            .collect();
        // A shorter prefix comes before the names that it contains.
        parts.sort_unstable_by(|a, b| (&a.prefix, a.is_name).cmp(&(&b.prefix, b.is_name)));
        parts.dedup_by(|part, before| match before.is_name {
            true => part.prefix == before.prefix && part.is_name,
            false => part.prefix.starts_with(&before.prefix),
        });
        parts
    }
}

/// Checks tokens; part of the state of a gateway.
pub(crate) struct Access {
    /// `None` if the server is open.
    keys: Option<Arc<KeyRing>>,
    cluster: Cluster,
    metrics: Arc<Metrics>,
}

/// The outcome of a check that did not wait for anything.
enum Checked {
    Done(Result<Caller, ProtocolError>),
    /// The key of the token may be new.
    UnknownKey(TokenError),
    /// Only a public bucket can be read without permission.
    IfPublic(BucketName, ProtocolError),
}

impl Access {
    /// Loads the keys. Needs a tokio runtime.
    ///
    /// # Errors
    /// If a file with keys cannot be used.
    pub(crate) fn start(config: &GatewayConfig, cluster: Cluster, metrics: Arc<Metrics>) -> io::Result<Access> {
        let keys = match config.token_keys.is_empty() {
            true => None,
            false => Some(KeyRing::start(&config.token_keys, &config.token_audience, &metrics)?),
        };
        Ok(Access { keys, cluster, metrics })
    }

    /// Whether requests need no tokens.
    pub(crate) fn is_open(&self) -> bool {
        self.keys.is_none()
    }

    /// Updates the metrics of keys and tokens.
    pub(crate) fn report(&self) {
        if let Some(keys) = &self.keys {
            keys.report(&self.metrics);
        }
    }

    /// Checks a request whose token is in `headers` or was in the query.
    ///
    /// # Errors
    /// The refusal.
    pub(crate) async fn admit(
        &self,
        request: &Request,
        headers: &HeaderMap,
        in_query: Option<String>,
        now: Millis,
    ) -> Result<Caller, ProtocolError> {
        let Some(keys) = &self.keys else { return Ok(Caller::Anybody) };
        let sent = match (protocol::header_token(headers)?, in_query) {
            (Some(_), Some(_)) => {
                let problem = "must not be sent together with the header authorization";
                return Err(ProtocolError::InvalidQuery { name: "access_token", problem });
            }
            (Some(token), None) => Some(Cow::Borrowed(token)),
            (None, token) => token.map(Cow::Owned),
        };
        let mut checked = check(keys, request, sent.as_deref(), now);
        if let Checked::UnknownKey(error) = checked {
            checked = match Box::pin(keys.fetch_again()).await {
                true => match check(keys, request, sent.as_deref(), now) {
                    Checked::UnknownKey(error) => Checked::Done(Err(refused(&error))),
                    checked => checked,
                },
                false => Checked::Done(Err(refused(&error))),
            };
        }
        let admitted = match checked {
            Checked::Done(done) => done,
            Checked::UnknownKey(error) => Err(refused(&error)),
            Checked::IfPublic(bucket, refusal) => match Box::pin(self.is_public(&bucket)).await {
                true => Ok(Caller::Anybody),
                false => Err(refusal),
            },
        };
        if let Err(refusal) = &admitted {
            self.metrics.access_refused(refusal.code());
        }
        admitted
    }

    /// The streams of a selection that the client may read. Names that it may not read are refused, since the client would
    /// wait for them in vain; of a prefix only a part may be left.
    ///
    /// # Errors
    /// The refusal.
    pub(crate) async fn select(&self, caller: &Caller, selection: Selection) -> Result<Selection, ProtocolError> {
        let Caller::Holder(token) = caller else { return Ok(selection) };
        let bucket = selection.bucket();
        let (mut parts, mut refusal) = (Vec::new(), None);
        for part in selection.parts() {
            if part.is_name {
                let name = StreamName::parse(&part.text)?;
                let need = Need { permission: Some(Permission::Read), bucket, stream: Some(&name), is_source: false };
                refusal = refusal.or(permit(token, &need).err());
                parts.push(part.clone());
            } else {
                let readable = caller.readable(bucket, &part.text).into_iter();
                parts.extend(readable.map(|Readable { prefix, is_name }| Part { text: prefix, is_name }));
            }
        }
        match refusal {
            Some(refusal) if !self.is_public(bucket).await => Err(refusal),
            _ if parts.is_empty() => Err(ProtocolError::Forbidden { permission: Permission::Read.name() }),
            _ => Ok(Selection::new(bucket.clone(), parts)),
        }
    }

    /// Whether everybody can read the streams of a bucket.
    async fn is_public(&self, bucket: &BucketName) -> bool {
        self.cluster.current_bucket_settings(bucket).await.is_ok_and(|settings| settings.is_public)
    }
}

/// Compares the token with each need of the request.
fn check(keys: &KeyRing, request: &Request, sent: Option<&str>, now: Millis) -> Checked {
    let needs = needs(request);
    if needs.iter().all(Option::is_none) {
        return Checked::Done(Ok(Caller::Anybody));
    }
    let Some(sent) = sent else { return unless_public(request, ProtocolError::TokenMissing) };
    let token = match keys.verify(sent, now) {
        Ok(token) => token,
        Err(_) if keys.is_empty() => return Checked::Done(Err(ProtocolError::TokenKeysMissing)),
        Err(error @ TokenError::UnknownKey) => return Checked::UnknownKey(error),
        Err(error) => return Checked::Done(Err(refused(&error))),
    };
    for need in needs.iter().flatten() {
        if let Err(refusal) = permit(&token, need) {
            return unless_public(request, refusal);
        }
    }
    Checked::Done(Ok(Caller::Holder(token)))
}

/// The refusal, unless the request only reads streams that it names, and the bucket may be public.
fn unless_public(request: &Request, refusal: ProtocolError) -> Checked {
    if let Request::Follow(parts) = request
        && parts.is_by_name()
    {
        return Checked::IfPublic(parts.selection.bucket().clone(), refusal);
    }
    match needs(request) {
        [Some(Need { permission: Some(Permission::Read), bucket, .. }), None] => {
            Checked::IfPublic(bucket.clone(), refusal)
        }
        _ => Checked::Done(Err(refusal)),
    }
}

fn permit(token: &Token, need: &Need<'_>) -> Result<(), ProtocolError> {
    let stream = need.stream.map(StreamName::as_str);
    let knows = token.knows(need.bucket, stream);
    match need.permission {
        None if knows => Ok(()),
        Some(permission) if token.permits(permission, need.bucket, stream) => Ok(()),
        Some(permission) if knows => Err(ProtocolError::Forbidden { permission: permission.name() }),
        _ if need.is_source => Err(ProtocolError::Hidden(Error::ForkSourceNotFound)),
        _ if stream.is_some() && token.knows(need.bucket, None) => Err(ProtocolError::Hidden(Error::StreamNotFound)),
        _ => Err(ProtocolError::Hidden(Error::BucketNotFound)),
    }
}

fn refused(error: &TokenError) -> ProtocolError {
    ProtocolError::TokenRefused { code: error.code(), message: error.to_string() }
}

/// The refusal of a live read whose token has expired meanwhile.
pub(crate) fn expired(token: &Token, now: Millis) -> ProtocolError {
    refused(&token.expired(now))
}

#[cfg(test)]
mod tests;
