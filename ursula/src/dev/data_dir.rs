//! The data directory of `ursula dev`: whether a server may start in it, and who may read it.

use std::fs::File;
use std::path::Path;

use ursula_common::data_dir::{make_private, parents_of_store};
use ursula_gateway::GatewayConfig;

use crate::unfinished_dir;

/// An empty file. It exists once a server with keys for access tokens has served the directory.
const TOKENS_REQUIRED: &str = "tokens-required";

/// Refuses an incomplete directory, and a start that has forgotten its keys. Changes nothing.
pub(super) fn check(dir: &Path, gateway: &GatewayConfig) -> Result<(), String> {
    let name = dir.display();
    if unfinished_dir::is_unfinished(dir) {
        return Err(format!("the restore into {name} has not finished: wait for it, or run it again"));
    }

    if gateway.is_open() && !gateway.without_tokens && dir.join(TOKENS_REQUIRED).exists() {
        return Err(format!(
            "the streams in {name} were protected by access tokens, and without keys every program that reaches the server \
             could read, write and delete them: set token_keys (--token-keys FILE), or accept that with without_tokens \
             (--without-tokens)"
        ));
    }
    Ok(())
}

/// Keeps other users out of the directory of a running node, and records that its streams need access tokens.
pub(super) fn protect(dir: &Path, gateway: &GatewayConfig) -> Result<(), String> {
    make_private(dir);

    if gateway.is_open() || dir.join(TOKENS_REQUIRED).exists() {
        return Ok(());
    }
    require_tokens(dir)
}

/// Gives a restored directory the protection of the data directory around the folder of its backup.
pub(crate) fn inherit_protection(dir: &Path, backup: &Path) -> Result<(), String> {
    let was_protected = parents_of_store(backup).any(|old| old.join(TOKENS_REQUIRED).exists());

    if was_protected { require_tokens(dir) } else { Ok(()) }
}

fn require_tokens(dir: &Path) -> Result<(), String> {
    let marker = dir.join(TOKENS_REQUIRED);
    let written = File::create(&marker).and_then(|_| File::open(dir)?.sync_all());
    written.map_err(|error| format!("cannot create {}: {error}", marker.display()))
}
