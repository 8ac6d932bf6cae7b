//! Permissions on names that a request has in its body.

use ursula_common::{BucketName, Selection};
use ursula_protocol::ProtocolError;
use ursula_tokens::Permission;

use super::{Access, Caller, Readable};

impl Access {
    /// Checks a permission on a name, which need not be that of a stream.
    ///
    /// # Errors
    /// [`ProtocolError::Forbidden`].
    pub(crate) fn permit_on(
        &self,
        caller: &Caller,
        permission: Permission,
        bucket: &BucketName,
        name: &str,
    ) -> Result<(), ProtocolError> {
        match caller.token() {
            Some(token) if !token.permits(permission, bucket, Some(name)) => {
                Err(ProtocolError::Forbidden { permission: permission.name() })
            }
            _ => Ok(()),
        }
    }

    /// Checks that the client may read all selected streams, also those that come later.
    ///
    /// # Errors
    /// [`ProtocolError::Forbidden`].
    pub(crate) async fn permit_reading(&self, caller: &Caller, selection: &Selection) -> Result<(), ProtocolError> {
        let Some(token) = caller.token() else { return Ok(()) };
        let bucket = selection.bucket();
        let mut parts = selection.parts().iter();
        let may_read_all = parts.all(|part| match part.is_name {
            true => token.permits(Permission::Read, bucket, Some(&part.text)),
            false => caller.readable(bucket, &part.text) == [Readable { prefix: part.text.clone(), is_name: false }],
        });
        match may_read_all || self.is_public(bucket).await {
            true => Ok(()),
            false => Err(ProtocolError::Forbidden { permission: Permission::Read.name() }),
        }
    }
}
