//! The token that an operations listener can require. It comes from a file, and never appears in logs or messages.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use subtle::ConstantTimeEq;

use crate::watched::Watched;
use crate::{encoding, host};

/// The shortest token that is accepted.
const LENGTH_MIN: usize = 16;
/// The scheme in the header `Authorization`.
const SCHEME: &str = "Bearer ";
/// Load balancers ask for these pages, and send no token.
const OPEN: [&str; 2] = ["/health", "/ready"];
/// This page needs a token only if there is one.
const METRICS: &str = "/metrics";

/// Checks the token of requests to an operations listener. Cheap to clone.
#[derive(Clone, Default)]
pub struct OperationsToken(Option<Arc<Watched<String>>>);

/// Why a request is not admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenProblem {
    /// It has no token.
    #[error("this page needs the header `Authorization: Bearer <token>`, with the token in `operations_token_file`")]
    Missing,
    /// It has another token.
    #[error("this is not the token in `operations_token_file`")]
    Wrong,
    /// The server has no token, and the request may come from another machine or from a web page.
    #[error(
        "this page needs an operations token, unless `operations_listen` is a loopback address and the URL names it: set \
         `operations_token_file`"
    )]
    NotConfigured,
}

/// What decides whether a request is admitted.
#[derive(Debug, Clone, Copy)]
pub struct OperationsRequest<'a> {
    /// The address that the listener is bound to.
    pub listener: IpAddr,
    /// The path of the page.
    pub path: &'a str,
    /// The header `Host`.
    pub host: Option<&'a [u8]>,
    /// The header `Authorization`.
    pub authorization: Option<&'a [u8]>,
}

impl OperationsRequest<'_> {
    /// Whether it comes from this machine, and not from a page of a site that points its name here.
    fn is_local(&self) -> bool {
        let is_literal = |name| str::from_utf8(name).is_ok_and(|name| host::is_literal(host::without_port(name)));
        host::is_loopback(self.listener) && self.host.is_none_or(is_literal)
    }
}

impl OperationsToken {
    /// Reads the file of the setting `operations_token_file`.
    ///
    /// # Errors
    /// A sentence that names the file: it cannot be read, or has no suitable token.
    pub fn load(file: Option<&Path>) -> Result<OperationsToken, String> {
        let Some(file) = file.map(Path::to_owned) else { return Ok(OperationsToken::default()) };
        let token = Watched::load(vec![file.clone()], move |contents| parse(&file, &contents[0]))?;
        Ok(OperationsToken(Some(Arc::new(token))))
    }

    /// Uses a new token soon after the file has changed. Needs a tokio runtime.
    pub fn keep_fresh(&self) {
        if let Some(token) = &self.0 {
            token.keep_fresh("the token for operations listeners", |_| {});
        }
    }

    /// Checks a request. Without a token, other machines get only the probes and the metrics.
    ///
    /// # Errors
    /// If the page needs a token, and the request has none or another one.
    pub fn admit(&self, request: OperationsRequest<'_>) -> Result<(), TokenProblem> {
        if OPEN.contains(&request.path) {
            return Ok(());
        }
        let Some(token) = &self.0 else {
            let is_admitted = request.path == METRICS || request.is_local();
            return if is_admitted { Ok(()) } else { Err(TokenProblem::NotConfigured) };
        };

        let (scheme, sent) =
            request.authorization.and_then(|text| text.split_at_checked(SCHEME.len())).unwrap_or_default();
        if !scheme.eq_ignore_ascii_case(SCHEME.as_bytes()) {
            return Err(TokenProblem::Missing);
        }
        let is_right = sent.trim_ascii().ct_eq(token.get().as_bytes());
        if bool::from(is_right) { Ok(()) } else { Err(TokenProblem::Wrong) }
    }

    /// The header `Authorization` for requests to a listener with this token.
    pub fn authorization(&self) -> Option<String> {
        self.0.as_ref().map(|token| format!("{SCHEME}{}", token.get()))
    }
}

/// White space around the token is ignored, because editors end files with a line feed.
fn parse(file: &Path, content: &[u8]) -> Result<String, String> {
    let file = file.display();
    let text = encoding::decode(content).map_err(|error| format!("cannot read {file}: {error}"))?;
    let token = text.trim();
    if token.len() < LENGTH_MIN || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!(
            "{file} must have a token of at least {LENGTH_MIN} ASCII characters without spaces, such as the output of `openssl \
             rand -hex 32`"
        ));
    }
    Ok(token.to_owned())
}

#[cfg(test)]
mod tests;
