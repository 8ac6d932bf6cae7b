//! The buckets that a client may know, and what it may do in each.

use std::collections::{BTreeMap, BTreeSet};

use ursula_common::BucketName;
use ursula_protocol::respond::{Permitted, PermittedStreams};
use ursula_tokens::{Grant, Permission, Scope};

use super::Caller;

impl Caller {
    /// The buckets in which the client has a permission; `None` stands for all.
    pub(crate) fn known_buckets(&self) -> Option<Vec<BucketName>> {
        let grants = self.token()?.grants.iter().filter(|grant| !grant.permissions.is_empty());
        grants.map(|grant| grant.bucket.clone()).collect()
    }

    /// The buckets that the client manages; `None` stands for all.
    pub(crate) fn managed_buckets(&self) -> Option<Vec<BucketName>> {
        let manages = |grant: &&Grant| grant.scope == Scope::Bucket && grant.permissions.contains(&Permission::Manage);
        self.token()?.grants.iter().filter(manages).map(|grant| grant.bucket.clone()).collect()
    }

    /// Whether the client may learn what a bucket uses. The users of a tenant, who have prefixes, may not.
    pub(crate) fn sees_usage(&self, bucket: &BucketName) -> bool {
        let Some(token) = self.token() else { return true };
        [Permission::Read, Permission::Manage].into_iter().any(|permission| token.permits(permission, bucket, None))
    }

    /// The permissions of the client in a bucket. Grants for the same streams are merged.
    pub(crate) fn permitted(&self, bucket: &BucketName) -> Vec<Permitted<'_>> {
        let Some(token) = self.token() else {
            let permissions = Permission::ALL.map(Permission::name).into();
            return vec![Permitted { streams: PermittedStreams::Prefix(""), permissions }];
        };
        let mut merged: BTreeMap<PermittedStreams<'_>, BTreeSet<Permission>> = BTreeMap::new();
        for grant in token.grants.iter().filter(|grant| grant.bucket.as_ref().is_none_or(|own| own == bucket)) {
            let streams = match &grant.scope {
                Scope::Bucket => PermittedStreams::Prefix(""),
                Scope::Prefix(prefix) => PermittedStreams::Prefix(prefix),
                Scope::Stream(name) => PermittedStreams::Stream(name),
            };
            merged.entry(streams).or_default().extend(&grant.permissions);
        }
        merged.retain(|_, permissions| !permissions.is_empty());
        let names = |permissions: BTreeSet<Permission>| permissions.into_iter().map(Permission::name).collect();
        merged
            .into_iter()
            .map(|(streams, permissions)| Permitted { streams, permissions: names(permissions) })
            .collect()
    }
}
