//! Fuzz targets for the parsers that this project wrote and that clients reach. No input may panic, hang, or take memory out
//! of proportion to its size. The tests mutate the examples with fixed seeds; `tests/fuzz/run` is guided by coverage.

mod folds;
mod memory;
mod otlp;
mod requests;
mod subscriptions;
mod timers;
mod tokens;

/// The memory that any input may take, and for each of its bytes. A tree of JSON values takes about 100.
const BYTES_MAX: usize = 1 << 20;
const BYTES_PER_BYTE_MAX: usize = 256;

/// A parser with the checks of its results.
pub struct Target {
    /// What it parses.
    pub name: &'static str,
    /// Valid inputs, from which others are made.
    pub examples: &'static [&'static [u8]],
    /// Returns whether the parser has accepted the input.
    parse: fn(&[u8]) -> bool,
}

/// All targets.
pub static TARGETS: [Target; 10] = [
    requests::HEADS,
    requests::POSITIONS,
    requests::JSON,
    requests::LINES,
    otlp::BODIES,
    subscriptions::BODIES,
    timers::BODIES,
    folds::BUILT_IN,
    folds::YJS,
    tokens::KEYS,
];

impl Target {
    /// Parses an input.
    ///
    /// # Panics
    /// If the parser does, gives a wrong result, or takes too much memory.
    pub fn run(&self, input: &[u8]) {
        let peak = memory::peak(|| _ = (self.parse)(input));
        assert!(peak <= BYTES_MAX + BYTES_PER_BYTE_MAX * input.len(), "{} bytes took {peak} in memory", input.len());
    }
}

/// The first line of an input, and the rest.
fn split_line(input: &[u8]) -> (&[u8], &[u8]) {
    let end = input.iter().position(|byte| *byte == b'\n').unwrap_or(input.len());
    (&input[..end], input.get(end + 1..).unwrap_or_default())
}

#[cfg(test)]
mod tests;
