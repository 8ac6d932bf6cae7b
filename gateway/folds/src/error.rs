//! [`FoldError`]: why a fold stopped, and where.

/// Why a fold stopped, and where.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct FoldError {
    /// The kind of reason.
    pub cause: Cause,
    /// Stored bytes of the page before the event that stopped the fold; 0 if that event began in an earlier page.
    /// [`Instance::fold`](crate::Instance::fold) explains the offset of the state.
    pub folded: u64,
    /// Whether one event is at fault, and would be on any machine.
    is_refusal: bool,
    is_interruption: bool,
    message: Box<str>,
}

impl FoldError {
    /// An error before any event was folded.
    pub(crate) fn new(cause: Cause, message: impl Into<Box<str>>) -> FoldError {
        FoldError {
            cause,
            folded: 0,
            is_refusal: cause == Cause::Event,
            is_interruption: false,
            message: message.into(),
        }
    }

    pub(crate) fn interruption() -> FoldError {
        FoldError { is_interruption: true, ..FoldError::new(Cause::Time, "the fold was interrupted") }
    }

    /// Whether nothing failed: the caller of [`Instance::fold_with_pauses`](crate::Instance::fold_with_pauses) asked it to end.
    pub fn is_interruption(&self) -> bool {
        self.is_interruption
    }

    /// The same error, if a module had it while it folded events. A lack of time or memory is not their fault.
    pub(crate) fn in_event(mut self) -> FoldError {
        self.is_refusal = matches!(self.cause, Cause::Event | Cause::Trap | Cause::Fuel);
        self
    }

    /// The same error, where no event is at fault.
    pub(crate) fn in_no_event(mut self) -> FoldError {
        self.is_refusal = false;
        self
    }

    /// The same error after `folded` stored bytes of the page.
    pub(crate) fn after(mut self, folded: u64) -> FoldError {
        self.folded = folded;
        self
    }
}

/// Decides whether an error stops a fold, and counts the events that were skipped instead.
#[derive(Debug, Default)]
pub(crate) struct Skips {
    pub(crate) is_enabled: bool,
    pub(crate) count: u64,
}

impl Skips {
    /// Skips the event that caused an error, or returns the error.
    pub(crate) fn skip(&mut self, error: FoldError) -> Result<(), FoldError> {
        if !(self.is_enabled && error.is_refusal) {
            return Err(error);
        }
        self.count += 1;
        Ok(())
    }
}

/// The kind of reason for which a fold stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// There is no such built-in fold.
    Spec,
    /// The module is not valid, or lacks a function.
    Module,
    /// The module is too large, as a file or compiled.
    ModuleSize,
    /// The module uses another version of the interface.
    Abi,
    /// The fold does not support this kind of stream.
    Input,
    /// The fold cannot process an event.
    Event,
    /// The fold cannot load a saved state.
    State,
    /// The state is too large.
    StateSize,
    /// The module needs more memory than it may use.
    Memory,
    /// The module uses too many instructions, or a built-in fold too much work.
    Fuel,
    /// The module takes too long. On a machine with less load it may succeed.
    Time,
    /// The module failed, for example because it accessed memory that it does not have.
    Trap,
}

impl Cause {
    /// A name for metrics and programs. It never changes.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Spec => "unknown_fold",
            Cause::Module => "invalid_module",
            Cause::ModuleSize => "module_too_large",
            Cause::Abi => "unknown_abi",
            Cause::Input => "unsupported_stream",
            Cause::Event => "invalid_event",
            Cause::State => "invalid_state",
            Cause::StateSize => "state_too_large",
            Cause::Memory => "out_of_memory",
            Cause::Fuel => "out_of_fuel",
            Cause::Time => "out_of_time",
            Cause::Trap => "trap",
        }
    }
}
