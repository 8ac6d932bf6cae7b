//! Access tokens: a fixed one, or those of a function that is called again before a token expires, and when the
//! server refuses one.

use std::error::Error as StdError;
use std::fmt::{self, Debug, Formatter};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use serde_json::Value;
use tokio::time::{Instant, timeout, timeout_at};

/// The limits of the time that a token function gets.
const FETCH_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const FETCH_TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// A JWT is refreshed when a third of its time is left, but at most this long before it expires.
const REFRESH_MARGIN_MAX: Duration = Duration::from_secs(60);
/// The shortest time between refreshes, for a function that fails or returns the same token again.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// How long a refresh delays requests. After that they use the old token, so that a slow function costs no lease.
const REFRESH_WAIT: Duration = Duration::from_millis(100);

type Fetch = Box<dyn Fn() -> BoxFuture<'static, Result<String, Box<dyn StdError + Send + Sync>>> + Send + Sync>;

type Call = Shared<BoxFuture<'static, Result<String, String>>>;

/// Where tokens come from.
#[derive(Default)]
pub(crate) enum Tokens {
    #[default]
    None,
    Fixed(String),
    Renewed(TokenFunction),
}

impl Tokens {
    pub(crate) fn renewed<F, R, E>(fetch: F) -> Tokens
    where
        F: Fn() -> R + Send + Sync + 'static,
        R: Future<Output = Result<String, E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>>,
    {
        let fetch = move || fetch().map(|result| result.map_err(Into::into)).boxed();
        Tokens::Renewed(TokenFunction { fetch: Box::new(fetch), cache: Mutex::default() })
    }

    pub(crate) fn can_renew(&self) -> bool {
        matches!(self, Tokens::Renewed(_))
    }

    /// The current token, or a new one if the current one is `refused`. Waits for the function as long as `patience`, within limits.
    pub(crate) async fn get(&self, refused: Option<&str>, patience: Duration) -> Result<Option<String>, String> {
        match self {
            Tokens::None => Ok(None),
            Tokens::Fixed(token) => Ok(Some(token.clone())),
            Tokens::Renewed(function) => function.get(refused, patience).await.map(Some),
        }
    }
}

/// A token function, and what it has returned.
pub(crate) struct TokenFunction {
    fetch: Fetch,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// The last token, until the server refuses it.
    token: Option<String>,
    refresh_at: Option<Instant>,
    /// The call in flight, which requests share, and when it began.
    call: Option<(Call, Instant)>,
}

impl TokenFunction {
    async fn get(&self, refused: Option<&str>, patience: Duration) -> Result<String, String> {
        let (old, (call, since)) = {
            let mut cache = self.cache();
            cache.token.take_if(|token| Some(token.as_str()) == refused);
            let is_due = cache.refresh_at.is_some_and(|at| at <= Instant::now());
            if !is_due && let Some(token) = &cache.token {
                return Ok(token.clone());
            }
            let call = cache.call.get_or_insert_with(|| (self.call(patience), Instant::now())).clone();
            (cache.token.clone(), call)
        };
        let token = match old {
            None => call.await,
            Some(old) => match timeout_at(since + REFRESH_WAIT, call).await {
                Ok(Ok(fresh)) => Ok(fresh),
                Ok(Err(_)) | Err(_) => Ok(old),
            },
        };
        // The time of the next refresh counts from now.
        drop(self.cache());
        token
    }

    /// Calls the function. A task completes the call, because requests may stop waiting for it.
    fn call(&self, patience: Duration) -> Call {
        let patience = patience.clamp(FETCH_TIMEOUT_MIN, FETCH_TIMEOUT_MAX);
        let call = timeout(patience, (self.fetch)()).map(move |returned| match returned {
            Ok(returned) => checked(returned),
            Err(_) => Err(format!("the token function did not return within {} s", patience.as_secs())),
        });
        let call = call.boxed().shared();
        tokio::spawn(call.clone());
        call
    }

    /// The cache, with the result of a call that has ended.
    fn cache(&self) -> MutexGuard<'_, Cache> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((call, _)) = cache.call.take_if(|(call, _)| call.peek().is_some()) {
            if let Some(Ok(token)) = call.peek() {
                cache.token = Some(token.clone());
            }
            #[expect(clippy::disallowed_methods, reason = "a token expires at a time of the calendar")]
            let now = SystemTime::now();
            let delay = cache.token.as_deref().and_then(|token| refresh_delay(token, now));
            cache.refresh_at = delay.and_then(|delay| Instant::now().checked_add(delay));
        }
        cache
    }
}

/// How long a JWT is used. `None` for other tokens, and for one that looks expired, since the clock may be wrong.
fn refresh_delay(token: &str, now: SystemTime) -> Option<Duration> {
    let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: Value = serde_json::from_slice(&payload).ok()?;
    let expiry = Duration::try_from_secs_f64(claims["exp"].as_f64()?).ok()?;
    let left = SystemTime::UNIX_EPOCH.checked_add(expiry)?.duration_since(now).ok()?;
    let margin = REFRESH_MARGIN_MAX.min(left / 3);
    Some(REFRESH_INTERVAL_MIN.max(left - margin))
}

/// The token in the result of a token function.
fn checked(returned: Result<String, Box<dyn StdError + Send + Sync>>) -> Result<String, String> {
    let returned = returned.map_err(|error| error.to_string())?;
    // The text may be a secret in another form, so the error does not contain it.
    let token = Some(trimmed(&returned)).filter(|token| is_token(token));
    Ok(token.ok_or("the token function returned something else, such as an error page")?.to_owned())
}

/// A token without the white space and the byte order mark of the file or response that it came from.
pub(crate) fn trimmed(token: &str) -> &str {
    token.trim_start_matches('\u{feff}').trim()
}

/// Whether a text has the form of RFC 6750, section 2.1.
fn is_token(text: &str) -> bool {
    let text = text.trim_end_matches('=');
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~+/".contains(&byte))
}

impl Debug for Tokens {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Tokens::None => "None",
            Tokens::Fixed(_) => "Fixed",
            Tokens::Renewed(_) => "Renewed",
        })
    }
}

#[cfg(test)]
mod tests;
