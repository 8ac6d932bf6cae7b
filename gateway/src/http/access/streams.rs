//! Permissions on names that a request has in its body, or that its response would reveal.

use ursula_common::selection::Part;
use ursula_common::{BucketName, Selection, StreamKey};
use ursula_protocol::ProtocolError;
use ursula_protocol::fold::FoldEntry;
use ursula_subscriptions::Linked;
use ursula_tokens::{Grant, Permission, Scope};

use super::needs::on_stream;
use super::{Access, Caller, Readable, permit};
use crate::services::subscriptions::ReadAccess;

impl Caller {
    /// Checks a permission on a name, which need not be that of a stream.
    ///
    /// # Errors
    /// [`ProtocolError::Forbidden`].
    pub(crate) fn permit_on(
        &self,
        permission: Permission,
        bucket: &BucketName,
        name: &str,
    ) -> Result<(), ProtocolError> {
        match self.token() {
            Some(token) if !token.permits(permission, bucket, Some(name)) => {
                Err(ProtocolError::Forbidden { permission: permission.name() })
            }
            _ => Ok(()),
        }
    }

    /// Checks a permission on a stream, with the refusal of a request that has it in its path.
    ///
    /// # Errors
    /// [`ProtocolError::Forbidden`], or [`ProtocolError::OutOfScope`] if the token permits nothing on it.
    pub(crate) fn permit_on_stream(&self, permission: Permission, key: &StreamKey) -> Result<(), ProtocolError> {
        self.token().map_or(Ok(()), |token| permit(token, &on_stream(permission, key)))
    }

    /// Checks a permission on a name, or on all names with a prefix.
    ///
    /// # Errors
    /// [`ProtocolError::Forbidden`].
    pub(crate) fn permit_on_part(
        &self,
        permission: Permission,
        bucket: &BucketName,
        part: &Part,
    ) -> Result<(), ProtocolError> {
        let covers = |grant: &Grant| {
            let has_names = match &grant.scope {
                Scope::Bucket => true,
                Scope::Prefix(own) => part.text.starts_with(&**own),
                Scope::Stream(name) => part.is_name && **name == part.text,
            };
            has_names
                && grant.permissions.contains(&permission)
                && grant.bucket.as_ref().is_none_or(|own| own == bucket)
        };
        match self.token().is_none_or(|token| token.grants.iter().any(covers)) {
            true => Ok(()),
            false => Err(ProtocolError::Forbidden { permission: permission.name() }),
        }
    }

    /// Whether the client may read a stream, and so learn its name.
    pub(crate) fn may_read(&self, key: &StreamKey) -> bool {
        self.permit_on(Permission::Read, &key.bucket, key.name.as_str()).is_ok()
    }

    /// Whether the client may learn the name of another stream, such as the source of a fork. A public bucket does not reveal its names.
    pub(crate) fn may_name(&self, source: &StreamKey) -> bool {
        !matches!(self, Caller::Public(_)) && self.may_read(source)
    }

    /// The streams with a prefix that the client may read.
    pub(crate) fn selection(&self, bucket: &BucketName, prefix: &str) -> Selection {
        let parts = self
            .readable(bucket, prefix)
            .into_iter()
            .map(|Readable { prefix, is_name }| Part { text: prefix, is_name });
        Selection::new(bucket.clone(), parts.collect())
    }

    /// Whether the client manages folds, or can read or create a stream that the fold may apply to.
    pub(crate) fn sees_fold(&self, bucket: &BucketName, fold: &FoldEntry) -> bool {
        let Some(token) = self.token() else { return true };
        let prefix = fold.prefix.as_deref().unwrap_or_default();
        let uses = |grant: &Grant| {
            let overlaps = match &grant.scope {
                Scope::Bucket => true,
                Scope::Prefix(own) => own.starts_with(prefix) || prefix.starts_with(&**own),
                Scope::Stream(name) => name.starts_with(prefix),
            };
            let may_use = [Permission::Read, Permission::Create].iter().any(|one| grant.permissions.contains(one));
            overlaps && may_use && grant.bucket.as_ref().is_none_or(|own| own == bucket)
        };
        token.permits(Permission::Fold, bucket, None) || token.grants.iter().any(uses)
    }
}

impl Access {
    /// A test whether the client may read all streams of a subscription, also those that come later. A public bucket does not
    /// reveal its names, so there only single names need no permission.
    pub(crate) async fn reader_of_links<'a>(
        &self,
        caller: &'a Caller,
        bucket: &'a BucketName,
    ) -> impl Fn(&Linked) -> ReadAccess + Sync + use<'a> {
        let limited = caller.token().filter(|token| !token.permits(Permission::Read, bucket, None));
        let is_public = limited.is_some() && self.cluster.is_public(bucket).await;
        move |linked| {
            let granted = if may_append(caller, bucket, linked) { ReadAccess::WithAppend } else { ReadAccess::Granted };
            let Some(token) = limited else { return granted };
            let access = |Part { text, is_name }| match is_name {
                true if token.permits(Permission::Read, bucket, Some(&text)) => granted,
                true if is_public => ReadAccess::WhilePublic,
                false if caller.readable(bucket, &text) == [Readable { prefix: text.clone(), is_name }] => granted,
                _ => ReadAccess::Denied,
            };
            linked.exact_parts().map(access).min().unwrap_or(granted)
        }
    }
}

/// Whether the caller may append to all these streams.
fn may_append(caller: &Caller, bucket: &BucketName, linked: &Linked) -> bool {
    let Some(token) = caller.token() else { return true };

    linked.exact_parts().all(|Part { text, is_name }| match is_name {
        true => token.permits(Permission::Append, bucket, Some(&text)),
        false => token.permits_all(Permission::Append, bucket, &text),
    })
}
