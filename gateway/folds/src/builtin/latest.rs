//! [`Latest`]: the last value, as it was written.

use super::Accumulate;

/// The last value, as it was written. `null` removes it.
#[derive(Default)]
pub(super) struct Latest(Option<Box<str>>);

impl Accumulate for Latest {
    const NULL_REMOVES: bool = true;

    fn add(&mut self, value: &str) -> Result<(), String> {
        self.0 = Some(value.into());
        Ok(())
    }

    fn write(&mut self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.0.as_deref().unwrap_or("null").as_bytes());
    }

    fn read(json: &str) -> Result<Self, String> {
        Ok(Latest(Some(json).filter(|json| *json != "null").map(Into::into)))
    }

    fn bytes(&self) -> usize {
        self.0.as_ref().map_or(4, |value| value.len())
    }
}
