//! Access tokens: JSON Web Tokens that any backend can create. The server has only the keys to verify them.
//!
//! [`Verifier`] turns the text of a token into a [`Token`], which says what it permits. The gateway decides what a request
//! needs. Has no sockets, files or clocks.

mod claims;
mod grant;
mod jws;
mod keys;
mod private;
mod rules;
mod verify;

pub use claims::{AUDIENCE, Claims, Confirmed, GrantClaims, TokenLimits};
pub use grant::{Grant, Permission, Scope};
pub use keys::{Fingerprint, Keys, KeysError, Origin};
pub use private::PrivateKey;
pub use rules::Rules;
pub use verify::{LEEWAY, Token, TokenError, Verifier, unverified};

#[cfg(test)]
mod tests;
