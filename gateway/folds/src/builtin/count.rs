//! [`Count`]: the number of events.

use super::Accumulate;

/// The number of events.
#[derive(Default)]
pub(super) struct Count(u64);

impl Accumulate for Count {
    fn add(&mut self, _value: &str) -> Result<(), String> {
        self.0 += 1;
        Ok(())
    }

    fn write(&mut self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.0.to_string().as_bytes());
    }

    fn read(json: &str) -> Result<Self, String> {
        json.parse().map(Count).map_err(|_| format!("{json} is not a count"))
    }

    fn bytes(&self) -> usize {
        self.0.checked_ilog10().unwrap_or(0) as usize + 1
    }
}
