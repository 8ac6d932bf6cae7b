//! Tokens, TLS and the addresses of clients.

pub(crate) mod access;
mod cluster_tls;
mod https;
mod operations_token;
mod proxies;
mod tokens;
