//! What a token permits.

use std::fmt;

use ursula_common::BucketName;

use crate::claims::{Confirmed, GrantClaims};

/// What the names of subscriptions begin with, and that of no stream.
const CONTROL: &str = "__ds/";

/// A kind of access.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission {
    /// Read and list streams, and their snapshots.
    Read,
    /// Append to streams, and close them.
    Append,
    /// Create streams.
    Create,
    /// Delete streams, or their beginning, and undelete them.
    Delete,
    /// Remove streams for good. No other permission includes this one.
    Erase,
    /// Publish and remove snapshots.
    Snapshot,
    /// Push and remove folds, for a whole bucket.
    Fold,
    /// Create, list, change and delete subscriptions.
    Subscribe,
    /// The last three. For a whole bucket also: create, change and delete the bucket.
    Manage,
}

impl Permission {
    /// All permissions.
    pub const ALL: [Permission; 9] = [
        Permission::Read,
        Permission::Append,
        Permission::Create,
        Permission::Delete,
        Permission::Erase,
        Permission::Snapshot,
        Permission::Fold,
        Permission::Subscribe,
        Permission::Manage,
    ];

    /// The name in claims.
    pub fn name(self) -> &'static str {
        match self {
            Permission::Read => "read",
            Permission::Append => "append",
            Permission::Create => "create",
            Permission::Delete => "delete",
            Permission::Erase => "erase",
            Permission::Snapshot => "snapshot",
            Permission::Fold => "fold",
            Permission::Subscribe => "subscribe",
            Permission::Manage => "manage",
        }
    }

    /// The permission with this name.
    pub fn parse(name: &str) -> Option<Permission> {
        Permission::ALL.into_iter().find(|permission| permission.name() == name)
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The streams of a bucket that a grant covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// All of them, and the bucket itself.
    Bucket,
    /// Names with this prefix.
    Prefix(Box<str>),
    /// One name.
    Stream(Box<str>),
}

impl Scope {
    fn parse(stream: Option<String>, prefix: Option<String>) -> Result<Scope, String> {
        match (stream, prefix) {
            (None, None) => Ok(Scope::Bucket),
            (Some(name), None) if name.is_empty() => Err("the claim stream is empty".to_owned()),
            (Some(name), None) => Ok(Scope::Stream(name.into())),
            (None, Some(prefix)) if prefix.is_empty() => Ok(Scope::Bucket),
            (None, Some(prefix)) => Ok(Scope::Prefix(prefix.into())),
            (Some(_), Some(_)) => Err("it has both stream and prefix: use one of them".to_owned()),
        }
    }

    /// A backend that signs `prefix: user.folder` or `prefix: "user/" + id` must not open the streams of other users.
    fn check_confirmed(&self, bucket: &str, confirmed: &Confirmed) -> Result<(), String> {
        match self {
            Scope::Bucket if !confirmed.whole_buckets.iter().any(|whole| whole == bucket) => Err(format!(
                "a grant without stream or prefix would open the whole bucket: name the streams, or add the claim \
                 \"whole_buckets\":[\"{bucket}\"] if you mean that"
            )),
            Scope::Prefix(prefix) if prefix.ends_with(char::is_alphanumeric) && !confirmed.open_ended => Err(format!(
                "the prefix {prefix:?} also covers longer words, as user/7 covers user/70: end it with /, or add the \
                 claim \"open_ended\":true (--open-ended) if you mean that"
            )),
            Scope::Bucket | Scope::Prefix(_) | Scope::Stream(_) => Ok(()),
        }
    }

    fn covers(&self, stream: Option<&str>) -> bool {
        match (self, stream) {
            (Scope::Bucket, _) => true,
            (_, None) => false,
            // A prefix such as `_` is meant for streams, not for subscriptions.
            (Scope::Prefix(prefix), Some(stream)) => {
                stream.starts_with(&**prefix) && (prefix.starts_with(CONTROL) || !stream.starts_with(CONTROL))
            }
            (Scope::Stream(name), Some(stream)) => stream == &**name,
        }
    }
}

/// Permissions on some streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The bucket; `None` is every bucket.
    pub bucket: Option<BucketName>,
    /// Its streams.
    pub scope: Scope,
    /// What is permitted on them, without repetitions.
    pub permissions: Vec<Permission>,
}

impl Grant {
    /// Checks the claims of a grant.
    pub(crate) fn parse(claims: GrantClaims, confirmed: &Confirmed) -> Result<Grant, String> {
        let GrantClaims { bucket, stream, prefix, permissions } = claims;
        let spelling = bucket.ok_or("it names no bucket: add the claim bucket, or \"*\" for every bucket")?;
        let bucket = (spelling != "*").then(|| BucketName::parse(&spelling)).transpose();
        let bucket = bucket.map_err(|error| format!("the claim bucket is wrong: {error}"))?;

        let scope = Scope::parse(stream, prefix)?;
        scope.check_confirmed(&spelling, confirmed)?;

        let known = |name: &String| {
            let all = || Permission::ALL.map(Permission::name).join(", ");
            Permission::parse(name).ok_or_else(|| format!("the permission {name:?} does not exist: use {}", all()))
        };
        let mut permissions: Vec<Permission> = permissions.iter().map(known).collect::<Result<_, _>>()?;
        if permissions.contains(&Permission::Manage) {
            permissions.extend([Permission::Snapshot, Permission::Fold, Permission::Subscribe]);
        }
        permissions.sort_unstable();
        permissions.dedup();
        Ok(Grant { bucket, scope, permissions })
    }

    /// Whether the grant covers a stream, or with `None` the bucket itself.
    pub(crate) fn covers(&self, bucket: &BucketName, stream: Option<&str>) -> bool {
        self.bucket.as_ref().is_none_or(|own| own == bucket) && self.scope.covers(stream)
    }
}
