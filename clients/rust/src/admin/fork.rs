//! Creates a stream that begins with the messages of another one.

use crate::{CreateOptions, Created, Error, Offset, Position, Settings, Stream};

impl Stream {
    /// Creates a stream in the same bucket that begins with the messages of this one before an offset, up to a time, or up to now.
    ///
    /// # Errors
    /// This stream is missing or was trimmed beyond the position, another stream has the name, or the token does not permit it.
    pub async fn fork(&self, name: &str, at: impl Into<Position>) -> Result<Stream, Error> {
        self.fork_with(name, at, &CreateOptions::default()).await?;
        let content_type = self.settings.content_type.clone();
        Ok(self.client.stream(name).with_settings(Settings { content_type, ..Settings::default() }))
    }

    /// Creates a fork with settings or content of its own.
    ///
    /// # Errors
    /// Those of [`Stream::fork`].
    pub async fn fork_with(
        &self,
        name: &str,
        at: impl Into<Position>,
        options: &CreateOptions,
    ) -> Result<Created, Error> {
        let fork_offset = match at.into() {
            Position::Start => Some(Offset::start()),
            Position::Now => None,
            Position::Offset(offset) => Some(offset),
            Position::Time(time) => self.offset_at(time).await?,
        };
        let mut options = options.clone();
        (options.settings.fork_of, options.settings.fork_offset) = (Some(self.name.to_string()), fork_offset);

        self.client.stream(name).create_with(&options).await
    }
}
