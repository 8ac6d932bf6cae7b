//! [`Growth`]: counts and limits the memory of an instance.

use wasmi::ResourceLimiter;
use wasmi::errors::{LimiterError, MemoryError, TableError};

/// An entry of a table or of an element segment.
pub(super) const REFERENCE_BYTES: usize = 4;
const TABLES_MAX: usize = 16;
const TABLE_ENTRIES_MAX: usize = 100_000;
/// What an instance may have beside a linear memory as large as the limit. Ordinary modules stay below it.
const ALLOWANCE_BYTES: usize = 2 << 20;

/// The memory of an instance.
pub(super) struct Growth {
    pub(super) bytes_max: usize,
    /// Whether the limit was reached.
    pub(super) is_refused: bool,
    used: Used,
    /// Before the last growth, which can still fail.
    before: Used,
}

#[derive(Clone, Copy)]
struct Used {
    linear: usize,
    /// Tables, segments, functions, globals and exports.
    other: usize,
}

impl Growth {
    /// `fixed_bytes` is what the instance needs beside its linear memory and its tables.
    pub(super) fn new(fixed_bytes: usize, bytes_max: usize) -> Growth {
        let used = Used { linear: 0, other: fixed_bytes };
        Growth { bytes_max, is_refused: false, used, before: used }
    }

    pub(super) fn bytes(&self) -> usize {
        self.used.linear + self.used.other
    }

    fn grow(&mut self, wanted: Used, is_valid: bool) -> bool {
        let fits = wanted.linear.saturating_add(wanted.other.saturating_sub(ALLOWANCE_BYTES)) <= self.bytes_max;
        self.is_refused |= !fits;
        self.before = self.used;
        if fits && is_valid {
            self.used = wanted;
        }
        fits && is_valid
    }
}

impl ResourceLimiter for Growth {
    fn memory_growing(&mut self, _: usize, desired: usize, maximum: Option<usize>) -> Result<bool, LimiterError> {
        Ok(self.grow(Used { linear: desired, ..self.used }, maximum.is_none_or(|maximum| desired <= maximum)))
    }

    fn table_growing(&mut self, current: usize, desired: usize, maximum: Option<usize>) -> Result<bool, LimiterError> {
        if desired > maximum.unwrap_or(TABLE_ENTRIES_MAX).min(TABLE_ENTRIES_MAX) {
            return Ok(false);
        }
        Ok(self.grow(Used { other: self.used.other + (desired - current) * REFERENCE_BYTES, ..self.used }, true))
    }

    fn memory_grow_failed(&mut self, _: &MemoryError) -> Result<(), LimiterError> {
        self.used = self.before;
        Ok(())
    }

    fn table_grow_failed(&mut self, _: &TableError) -> Result<(), LimiterError> {
        self.used = self.before;
        Ok(())
    }

    fn instances(&self) -> usize {
        1
    }

    fn tables(&self) -> usize {
        TABLES_MAX
    }

    fn memories(&self) -> usize {
        1
    }
}
