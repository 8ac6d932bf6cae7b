//! Lets streams share the text of their content type. Not part of the replicated state: sharing has no visible effect.

use ursula_common::ContentType;

/// Content types in use.
#[derive(Debug, Clone, Default)]
pub(crate) struct ContentTypes(Vec<ContentType>);

impl ContentTypes {
    /// Largest number of shared content types.
    const KEPT_MAX: usize = 256;

    /// The same content type, with shared text if possible.
    pub(crate) fn share(&mut self, content_type: ContentType) -> ContentType {
        match self.0.binary_search_by(|known| known.as_str().cmp(content_type.as_str())) {
            Ok(found) => self.0[found].clone(),
            Err(place) if self.0.len() < Self::KEPT_MAX => {
                self.0.insert(place, content_type.clone());
                content_type
            }
            // Starting over only loses the sharing with existing streams, and happens only if there are many
            // types.
            Err(_) => {
                self.0 = vec![content_type.clone()];
                content_type
            }
        }
    }
}

#[cfg(test)]
mod tests;
