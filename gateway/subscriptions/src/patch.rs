//! A change of the settings of a subscription, as a JSON merge patch.

use std::collections::BTreeSet;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use crate::authorization::Authorization;
use crate::config::{self, Config, DEFAULT_LEASE_MS, DeadLetterConfig, Kind, Leases, StartField};
use crate::error::{SubscriptionError, invalid};
use crate::input::{self, List};
use crate::pattern::Pattern;
use crate::pauses::DEFAULT_ATTEMPTS;

/// The body of a request that changes settings. It may repeat those that cannot change.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Patch {
    lease_ttl_ms: Field<u64>,
    leases: Field<Leases>,
    dead_letter: Field<DeadLetterPatch>,
    description: Field<String>,
    webhook: Field<WebhookPatch>,
    pending_only: Field<bool>,
    missed: Field<IgnoredAny>,
    #[serde(rename = "type")]
    kind: Field<String>,
    pattern: Field<String>,
    streams: Field<List<String>>,
    wake_stream: Field<String>,
    from: Field<StartField>,
    #[serde(skip)]
    read_only: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct DeadLetterPatch {
    stream: Field<String>,
    max_attempts: Field<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct WebhookPatch {
    url: Field<String>,
    authorization: Field<Authorization>,
}

/// A member of a merge patch.
#[derive(Default)]
enum Field<T> {
    #[default]
    Absent,
    /// `null` is `None`, and brings the default back.
    Given(Option<T>),
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Field<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Field<T>, D::Error> {
        Option::deserialize(from).map(Field::Given)
    }
}

impl Patch {
    /// Parses the body of a request.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn parse(body: &[u8]) -> Result<Patch, SubscriptionError> {
        input::parse(body)
    }

    /// The dead-letter stream that the patch names.
    pub fn dead_letter_stream(&self) -> Option<&str> {
        let Field::Given(Some(dead_letter)) = &self.dead_letter else { return None };
        let Field::Given(Some(stream)) = &dead_letter.stream else { return None };
        Some(stream.trim_matches('/'))
    }

    /// The patch of a client that may or may not append to the linked streams. See [`Config::read_only`].
    #[must_use]
    pub fn of_client(self, may_append: bool) -> Patch {
        let names_dead_letter = matches!(self.dead_letter, Field::Given(_));
        Patch { read_only: names_dead_letter.then_some(!may_append), ..self }
    }

    /// The patch that only sets [`Config::read_only`].
    pub(crate) fn read_only() -> Patch {
        Patch { read_only: Some(true), ..Patch::default() }
    }

    /// The settings after the change.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn apply(&self, before: &Config) -> Result<Config, SubscriptionError> {
        if let Some(field) = self.changed_identity(before)? {
            return Err(invalid(format!(
                "{field} cannot be changed, and nothing was: create a subscription with another id, and delete this one when its work is done"
            )));
        }
        if let Field::Given(Some(_)) = self.missed {
            return Err(invalid("missed can only be null, which clears it"));
        }
        let mut config = before.clone();
        if let Field::Given(time) = self.lease_ttl_ms {
            config.lease_ttl_ms = time.unwrap_or(DEFAULT_LEASE_MS);
        }
        if let Field::Given(leases) = self.leases {
            config.leases = leases.unwrap_or_default();
        }
        if let Field::Given(description) = &self.description {
            config.description.clone_from(description);
        }
        if let Field::Given(patch) = &self.dead_letter {
            config.dead_letter = patch.as_ref().map(|patch| patch.apply(before.dead_letter.as_ref())).transpose()?;
        }
        config.read_only = config.dead_letter.is_some() && self.read_only.unwrap_or(before.read_only);
        match (&self.webhook, &mut config.kind) {
            (Field::Absent, _) | (Field::Given(None), Kind::PullWake(_)) => {}
            (Field::Given(Some(webhook)), Kind::Webhook(url)) => webhook.apply(url, &mut config.authorization)?,
            (Field::Given(None), Kind::Webhook(_)) => {
                return Err(invalid("a subscription of type webhook needs webhook.url"));
            }
            (Field::Given(Some(_)), Kind::PullWake(_)) => {
                return Err(invalid(
                    "webhook belongs to subscriptions of type webhook, and the type cannot be changed",
                ));
            }
        }
        config.pending_only = self.pending_only().unwrap_or_default();
        config.checked().map(Config::stored)
    }

    /// Whether the client has taken note of the missed work.
    pub(crate) fn clears_missed(&self) -> bool {
        matches!(self.missed, Field::Given(None))
    }

    /// Whether webhooks should have the short list; `None` if that stays as it is.
    pub(crate) fn pending_only(&self) -> Option<bool> {
        match self.pending_only {
            Field::Absent => None,
            Field::Given(wanted) => Some(wanted.unwrap_or_default()),
        }
    }

    /// A changed setting that the cursors or the running workers depend on.
    fn changed_identity(&self, before: &Config) -> Result<Option<&'static str>, SubscriptionError> {
        if matches!(&self.kind, Field::Given(kind) if kind.as_deref() != Some(before.kind.name())) {
            return Ok(Some("type"));
        }
        if let Field::Given(text) = &self.pattern {
            let pattern = text.as_deref().map(Pattern::parse).transpose().map_err(invalid)?;
            if pattern.as_ref().map(Pattern::as_str) != before.pattern.as_deref() {
                return Ok(Some("pattern"));
            }
        }
        if let Field::Given(list) = &self.streams {
            let names = config::paths(list.as_ref().map_or(&[], |list| &list.0))?;
            if BTreeSet::from_iter(names) != before.streams {
                return Err(invalid("streams cannot be changed here: add and remove links below /streams"));
            }
        }
        if let Field::Given(text) = &self.wake_stream {
            let name = text.as_deref().map(|text| config::path("wake_stream", text)).transpose()?;
            if name.as_ref() != before.wake_stream_name() {
                return Ok(Some("wake_stream"));
            }
        }
        let Field::Given(from) = self.from else { return Ok(None) };
        Ok(from.unwrap_or_default().chosen().filter(|start| *start != before.from).map(|_| "from"))
    }
}

impl WebhookPatch {
    fn apply(&self, url: &mut String, authorization: &mut Option<Authorization>) -> Result<(), SubscriptionError> {
        let new_url = match &self.url {
            Field::Absent => url.clone(),
            Field::Given(Some(given)) => given.clone(),
            Field::Given(None) => return Err(invalid("a subscription of type webhook needs webhook.url")),
        };

        match &self.authorization {
            Field::Given(given) => authorization.clone_from(given),
            // Otherwise a client could learn the secret by naming a receiver of its own.
            Field::Absent if authorization.is_some() && new_url != *url => {
                return Err(invalid("another webhook.url needs webhook.authorization again, or null to remove it"));
            }
            Field::Absent => {}
        }
        *url = new_url;
        Ok(())
    }
}

impl DeadLetterPatch {
    fn apply(&self, before: Option<&DeadLetterConfig>) -> Result<DeadLetterConfig, SubscriptionError> {
        let stream = match &self.stream {
            Field::Absent => before.map(|before| before.stream.clone()),
            Field::Given(stream) => stream.as_deref().map(Into::into),
        };
        let max_attempts = match self.max_attempts {
            Field::Absent => before.map(|before| before.max_attempts),
            Field::Given(attempts) => attempts,
        };
        Ok(DeadLetterConfig {
            stream: stream
                .ok_or_else(|| invalid("a limit of attempts needs a dead-letter stream: name dead_letter.stream"))?,
            max_attempts: max_attempts.unwrap_or(DEFAULT_ATTEMPTS),
        })
    }
}
