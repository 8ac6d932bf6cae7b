//! A source of keys for tokens, with the rules for its tokens.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tracing::warn;
use ursula_common::watched::Watched;
use ursula_tokens::{Keys, Origin, Rules};

use crate::http::access::address;

/// An entry of the setting `token_providers`. See [`Rules`] for the fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TokenProvider {
    keys: String,
    issuers: Vec<String>,
    audiences: Vec<String>,
    audience_claim: Option<String>,
    grants_claim: Option<String>,
    required_claims: BTreeMap<String, String>,
}

impl TokenProvider {
    /// Reads the keys of a source that is a file. The error is a sentence that names it.
    pub(crate) fn load_file(&self) -> Result<Arc<Watched<Keys>>, String> {
        let (name, rules) = (self.keys().to_owned(), Arc::new(self.rules()));
        let file = Watched::load(vec![PathBuf::from(&name)], move |contents| {
            let keys =
                Keys::parse(&contents[0], Origin::File).map_err(|error| format!("token_keys: {name}: {error}"))?;
            warn_of_missing_keys(&name, &keys);
            Ok(keys.with_rules(&rules))
        })?;

        let keys = file.get();
        match keys.skipped().first().filter(|_| keys.is_empty()) {
            Some(why) => Err(format!("token_keys: {}: it has no key that can verify tokens: {why}", self.keys())),
            None => Ok(Arc::new(file)),
        }
    }

    /// An entry of `token_keys`.
    pub(super) fn of_keys(keys: &str) -> TokenProvider {
        TokenProvider { keys: keys.to_owned(), ..TokenProvider::default() }
    }

    /// A file or a URL.
    pub(crate) fn keys(&self) -> &str {
        &self.keys
    }

    pub(crate) fn is_address(&self) -> bool {
        self.keys.contains("://")
    }

    pub(crate) fn rules(&self) -> Rules {
        let TokenProvider { keys: _, issuers, audiences, audience_claim, grants_claim, required_claims } = self.clone();
        Rules { issuers, audiences, audience_claim, grants_claim, required_claims }
    }

    /// The error is a sentence about the setting.
    pub(super) fn check(&self) -> Result<(), String> {
        let mut texts =
            self.issuers.iter().chain(&self.audiences).chain(&self.audience_claim).chain(&self.grants_claim);
        if self.keys.is_empty() {
            Err("token_providers: each entry needs keys: a file, or the https URL of a key set".to_owned())
        } else if texts.any(String::is_empty) {
            Err("token_providers: an issuer, an audience or the name of a claim is empty".to_owned())
        } else if self.is_address() {
            address::check(&self.keys).map(drop)
        } else {
            Ok(())
        }
    }
}

/// Logs the keys of a source that cannot be used.
pub(crate) fn warn_of_missing_keys(source: &str, keys: &Keys) {
    keys.skipped().iter().for_each(|reason| warn!(source, reason, "a key for tokens is skipped"));
    if keys.is_empty() {
        warn!(source, "this source has no keys for tokens: its tokens are refused");
    }
}
