//! Who may do what: compares the token of each request with what the request needs. Without keys everybody may do
//! everything.
//!
//! A request passes the checks of its origin, its credential, its quotas and its body in this order, so a refused one causes
//! little work. Live reads and leases can outlast tokens and keys, so they end with the access on which they rest.

pub(crate) mod address;
mod admission;
mod buckets;
mod keys;
mod needs;
mod streams;

use std::borrow::Cow;
use std::io;
use std::sync::Arc;

use http::HeaderMap;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Millis, Selection, StreamName};
use ursula_protocol::{self as protocol, ProtocolError, Request};
use ursula_subscriptions::ClaimAccess;
use ursula_tokens::{Fingerprint, Permission, Scope, Token, TokenError};

use crate::cluster::Cluster;
use crate::config::GatewayConfig;
use crate::metrics::Metrics;
use admission::PublicBuckets;
pub(crate) use admission::{Admission, Ended};
use keys::KeyRing;
use needs::{Need, ServerNeed, needs, server_need};

/// The client of a request, as far as the gateway knows it.
#[derive(Debug, Clone, Default)]
pub(crate) enum Caller {
    /// The server is open, or the request needs no permission.
    #[default]
    Anybody,
    /// A reader that is admitted only because this bucket is public.
    Public(BucketName),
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
            Caller::Anybody | Caller::Public(_) => None,
            Caller::Holder(token) => Some(token),
        }
    }

    /// The subject of its token.
    pub(crate) fn subject(&self) -> Option<&Arc<str>> {
        self.token()?.subject.as_ref()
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
    public: PublicBuckets,
    cluster: Cluster,
    metrics: Arc<Metrics>,
}

impl Access {
    /// Loads the keys. Needs a tokio runtime.
    ///
    /// # Errors
    /// If a file with keys cannot be used.
    pub(crate) fn start(config: &GatewayConfig, cluster: Cluster, metrics: Arc<Metrics>) -> io::Result<Access> {
        let start = || KeyRing::start(&config.key_sources(), &config.token_audience, &metrics);
        let keys = (!config.is_open()).then(start).transpose().map_err(io::Error::other)?;
        Ok(Access { keys, public: PublicBuckets::default(), cluster, metrics })
    }

    /// Whether requests need no tokens.
    pub(crate) fn is_open(&self) -> bool {
        self.keys.is_none()
    }

    /// Whether the gateway can verify tokens, or need not.
    pub(crate) fn is_ready(&self) -> bool {
        self.keys.as_ref().is_none_or(|keys| keys.is_ready())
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
            (Some(_), Some(_)) => return Err(ProtocolError::TwoTokens),
            (Some(token), None) => Some(Cow::Borrowed(token)),
            (None, token) => token.map(Cow::Owned),
        };
        let needs = needs(request);
        let server_need = server_need(request);
        if needs.iter().all(Option::is_none) && server_need.is_none() {
            return Ok(Caller::Anybody);
        }
        let token = match sent.as_deref().map(|sent| (sent, keys.verify(sent, now))) {
            None => None,
            Some((_, Ok(token))) => Some(token),
            Some((sent, Err(error))) => Some(Box::pin(verify_again(keys, sent, error, now)).await?),
        };
        if let Some(need) = server_need {
            permit_on_server(token.as_deref().ok_or(ProtocolError::TokenMissing)?, need)?;
        }
        for need in needs.iter().flatten() {
            let Err(refusal) = token.as_ref().map_or(Err(ProtocolError::TokenMissing), |token| permit(token, need))
            else {
                continue;
            };
            let is_by_name = matches!(request, Request::Follow(parts) if parts.is_by_name());
            let only_reads = is_by_name || need.permission == Some(Permission::Read);
            // A preview lets the client choose the work of the gateway, so a public bucket does not permit it.
            let is_preview = matches!(request, Request::Preview(_));
            if !only_reads || is_preview || !Box::pin(self.cluster.is_public(need.bucket)).await {
                return Err(refusal);
            }
            if !need.is_source {
                return Ok(Caller::Public(need.bucket.clone()));
            }
        }
        Ok(token.map_or(Caller::Anybody, Caller::Holder))
    }

    /// Whether the access with which a lease in this bucket was claimed is still valid.
    pub(crate) async fn is_valid(&self, access: ClaimAccess, bucket: &BucketName, now: Millis) -> bool {
        let Some(keys) = &self.keys else { return true };
        let has_key = || keys.has_key(Fingerprint(access.key));
        if now <= access.ends_at && !has_key() {
            // Another gateway may have learned the key first.
            keys.fetch_again(has_key).await;
        }
        now <= access.ends_at && has_key() && (!access.needs_public || self.cluster.is_public(bucket).await)
    }

    /// The streams of a selection that the client may read. Names that it may not read are refused, since the client would
    /// wait for them in vain; of a prefix only a part may be left. Also returns the admission to follow them.
    ///
    /// # Errors
    /// The refusal.
    pub(crate) async fn select(
        &self,
        caller: &Caller,
        selection: Selection,
        now: Millis,
    ) -> Result<(Selection, Admission), ProtocolError> {
        let admission = self.admission(caller, now);
        let Caller::Holder(token) = caller else { return Ok((selection, admission)) };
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
        let admission = match refusal {
            Some(refusal) if !self.cluster.is_public(bucket).await => return Err(refusal),
            _ if parts.is_empty() => return Err(ProtocolError::Forbidden { permission: Permission::Read.name() }),
            Some(_) => self.while_public(admission, bucket),
            None => admission,
        };
        Ok((Selection::new(bucket.clone(), parts), admission))
    }
}

/// Verifies a refused token again if its key may be new.
async fn verify_again(keys: &KeyRing, sent: &str, error: TokenError, now: Millis) -> Result<Arc<Token>, ProtocolError> {
    if !keys.is_ready() {
        return Err(ProtocolError::TokenKeysMissing);
    }
    if error != TokenError::UnknownKey {
        return Err(refused(&error));
    }
    keys.fetch_again(|| keys.verify(sent, now) != Err(TokenError::UnknownKey)).await;
    keys.verify(sent, now).map_err(|error| match error {
        TokenError::UnknownKey if keys.lacks_source() => ProtocolError::TokenKeysMissing,
        error => refused(&error),
    })
}

fn permit(token: &Token, need: &Need<'_>) -> Result<(), ProtocolError> {
    let stream = need.stream.map(StreamName::as_str);
    let knows = token.knows(need.bucket, stream);

    match (need.permission, stream) {
        (None, _) if knows => Ok(()),
        (Some(permission), _) if token.permits(permission, need.bucket, stream) => Ok(()),
        (Some(permission), _) if knows => Err(ProtocolError::Forbidden { permission: permission.name() }),
        (_, Some(stream)) => Err(ProtocolError::OutOfScope { path: format!("/{}/{stream}", need.bucket) }),
        (_, None) => Err(ProtocolError::OutOfScope { path: format!("/{}", need.bucket) }),
    }
}

fn permit_on_server(token: &Token, need: ServerNeed) -> Result<(), ProtocolError> {
    let mut everywhere = token.grants.iter().filter(|grant| grant.bucket.is_none() && grant.scope == Scope::Bucket);
    match need {
        ServerNeed::Token => Ok(()),
        ServerNeed::Administrator if everywhere.any(|grant| grant.permissions.contains(&Permission::Manage)) => Ok(()),
        ServerNeed::Administrator => Err(ProtocolError::Forbidden { permission: Permission::Manage.name() }),
    }
}

fn refused(error: &TokenError) -> ProtocolError {
    ProtocolError::TokenRefused { code: error.code(), message: error.to_string() }
}

#[cfg(test)]
mod tests;
