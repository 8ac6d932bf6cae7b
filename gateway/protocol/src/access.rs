//! How clients send a token: in the header `Authorization`, or in the query, because an `EventSource` sends no headers.

use http::uri::PathAndQuery;
use http::{HeaderMap, Uri};

use crate::headers::AUTHORIZATION;
use crate::query::{self, ACCESS_TOKEN};
use crate::{ProtocolError, headers};

const SCHEME: &str = "bearer ";

/// The token in the header; `None` if the header is missing or has another scheme.
///
/// # Errors
/// If the header was sent twice or is not text.
pub fn header_token(headers: &HeaderMap) -> Result<Option<&str>, ProtocolError> {
    let Some(text) = headers::single(headers, AUTHORIZATION)? else { return Ok(None) };
    let scheme = text.get(..SCHEME.len()).filter(|scheme| scheme.eq_ignore_ascii_case(SCHEME));
    Ok(scheme.map(|_| text[SCHEME.len()..].trim()))
}

/// Removes the token from the query, so that nothing that uses the address later can reveal it.
///
/// # Errors
/// If the query has two tokens.
pub fn take_query_token(uri: &mut Uri) -> Result<Option<String>, ProtocolError> {
    let Some(text) = uri.query() else { return Ok(None) };
    let is_token = |pair: &&str| query::is_parameter(pair, ACCESS_TOKEN);
    let mut tokens = text.split('&').filter(is_token);
    let Some(token) = tokens.next() else { return Ok(None) };
    let token = query::pairs(Some(token)).next().map(|(_, value)| value.into_owned());
    let is_repeated = tokens.next().is_some();
    let rest = text.split('&').filter(|pair| !is_token(pair)).collect::<Vec<_>>().join("&");
    let path = if rest.is_empty() { uri.path().to_owned() } else { format!("{}?{rest}", uri.path()) };
    let mut parts = std::mem::take(uri).into_parts();
    parts.path_and_query = path.parse::<PathAndQuery>().ok();
    *uri = Uri::from_parts(parts).unwrap_or_default();
    if is_repeated {
        return Err(ProtocolError::InvalidQuery { name: ACCESS_TOKEN, problem: "must be given only once" });
    }
    Ok(token)
}

#[cfg(test)]
mod tests;
