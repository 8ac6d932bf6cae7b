//! Access tokens: a fixed one, or those of a function that is called again when the server refuses a token.

use std::error::Error as StdError;
use std::fmt::{self, Debug, Formatter};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use tokio::time::timeout;

/// The limits of the time that a token function gets.
const FETCH_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const FETCH_TIMEOUT_MAX: Duration = Duration::from_secs(30);

type Fetch = Box<dyn Fn() -> BoxFuture<'static, Result<String, Box<dyn StdError + Send + Sync>>> + Send + Sync>;

type Call = Shared<BoxFuture<'static, Result<String, String>>>;

/// Where tokens come from.
#[derive(Default)]
pub(crate) enum Tokens {
    #[default]
    None,
    Fixed(String),
    Renewed {
        fetch: Fetch,
        /// The last call, which requests share. Each of them can complete it: the first may be a reader that is no longer polled.
        current: Mutex<Option<Call>>,
    },
}

impl Tokens {
    pub(crate) fn renewed<F, R, E>(fetch: F) -> Tokens
    where
        F: Fn() -> R + Send + Sync + 'static,
        R: Future<Output = Result<String, E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>>,
    {
        let fetch = move || fetch().map(|result| result.map_err(Into::into)).boxed();
        Tokens::Renewed { fetch: Box::new(fetch), current: Mutex::default() }
    }

    pub(crate) fn can_renew(&self) -> bool {
        matches!(self, Tokens::Renewed { .. })
    }

    /// The current token, or a new one if the current one is `refused`. Waits for the function as long as `patience`, within limits.
    pub(crate) async fn get(&self, refused: Option<&str>, patience: Duration) -> Result<Option<String>, String> {
        let (fetch, current) = match self {
            Tokens::None => return Ok(None),
            Tokens::Fixed(token) => return Ok(Some(token.clone())),
            Tokens::Renewed { fetch, current } => (fetch, current),
        };
        let lock = || current.lock().unwrap_or_else(PoisonError::into_inner);
        let call = {
            let mut current = lock();
            let is_spent =
                |call: &mut Call| call.peek().is_some_and(|got| got.is_err() || got.as_deref().ok() == refused);
            current.take_if(is_spent);
            current.get_or_insert_with(|| fetch().map(checked).boxed().shared()).clone()
        };
        let patience = patience.clamp(FETCH_TIMEOUT_MIN, FETCH_TIMEOUT_MAX);
        let Ok(got) = timeout(patience, call.clone()).await else {
            lock().take_if(|current| current.ptr_eq(&call));
            return Err(format!("the token function did not return within {} s", patience.as_secs()));
        };
        got.map(Some)
    }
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
            Tokens::Renewed { .. } => "Renewed",
        })
    }
}

#[cfg(test)]
mod tests;
