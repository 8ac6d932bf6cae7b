//! Runs WASM modules with `wasmi`. No other module uses it.
//!
//! A module has no imports, so its results depend only on its input. Each call is metered: it gets its fuel in portions, and
//! pauses before each of them. Only the time between its pauses counts.
//!
//! Only fuel, never time, skips an event, so all gateways skip the same events.

mod growth;
mod metering;
mod prepare;

use std::time::Duration;

use wasmi::{
    CompilationMode, Config, EnforcedLimits, Engine, ExternType, FuncType, Memory, Store, TrapCode, TypedFunc,
    TypedResumableCall, ValType, WasmParams, WasmResults,
};

use crate::error::{Cause, FoldError};
use crate::limits::Limits;
use crate::pauses::{pause, timed};
use growth::Growth;
use prepare::{Prepared, Size, prepare};

/// The version of the interface between modules and this engine.
const ABI: i32 = 1;
/// What `save` returns instead of a place if it cannot save the state.
const SAVE_REFUSED: i64 = -2;
/// What one unit of [`Limits::fuel`] pays for. The default then outlasts the default time, also on fast machines: a script
/// needs about 2,400,000,000 instructions to sort 100,000 items.
const INSTRUCTIONS_PER_FUEL: u64 = 5;
/// The instructions that a call gets before it pauses: a few milliseconds.
const FUEL_PORTION: u64 = 4_000_000;
/// Nested calls, and the size of their local variables. Both are on the heap. The engine for JavaScript stays below them.
const CALL_DEPTH_MAX: usize = 20_000;
const STACK_BYTES_MAX: usize = 8 << 20;
/// `save` and `load` get the fuel and the time of a call once more for each this many bytes of memory, up to the limit of the state.
const SHARE_BYTES: usize = 1 << 20;
/// `load` assumes that a state needs this many times its size in memory.
const MEMORY_PER_STATE: usize = 4;
const CONTENT_TYPE_BYTES_MAX: usize = 256;
const MESSAGE_BYTES_MAX: usize = 1000;

const I32: ValType = ValType::I32;
const I64: ValType = ValType::I64;
/// Functions that a module exports, with their parameters and results. The others are optional.
const REQUIRED: [(&str, &[ValType], &[ValType]); 4] =
    [("alloc", &[I32], &[I32]), ("fold", &[I32, I32], &[I32]), ("save", &[], &[I64]), ("load", &[I32, I32], &[I32])];
const OPTIONAL: [(&str, &[ValType], &[ValType]); 4] =
    [("abi", &[], &[I32]), ("start", &[], &[I32]), ("content_type", &[], &[I64]), ("error", &[], &[I64])];

/// A compiled module.
#[derive(Debug)]
pub(crate) struct Module {
    compiled: wasmi::Module,
    size: Size,
}

impl Module {
    pub(crate) fn compile(bytes: &[u8]) -> Result<Module, FoldError> {
        let invalid = |reason: String| FoldError::new(Cause::Module, reason);
        if !bytes.starts_with(b"\0asm") {
            return Err(invalid("the file is not a WASM module in binary form".to_owned()));
        }
        let Prepared { module, size } = prepare(bytes)?;
        let mut config = Config::default();
        config
            .consume_fuel(true)
            // Otherwise the first call of a function would need more fuel than the next one.
            .compilation_mode(CompilationMode::Eager)
            .enforced_limits(EnforcedLimits::strict())
            .set_max_recursion_depth(CALL_DEPTH_MAX)
            .set_max_stack_height(STACK_BYTES_MAX)
            // Otherwise an idle module would keep its largest stacks.
            .set_max_cached_stacks(0);
        let module = wasmi::Module::new(&Engine::new(&config), module)
            .map_err(|error| invalid(format!("the module is not valid: {error}")))?;
        if !matches!(module.get_export("memory"), Some(ExternType::Memory(_))) {
            return Err(invalid("the module does not export its memory under the name memory".to_owned()));
        }
        for (index, (name, parameters, results)) in REQUIRED.iter().chain(&OPTIONAL).enumerate() {
            let expected = FuncType::new(parameters.iter().copied(), results.iter().copied());
            match module.get_export(name) {
                Some(ExternType::Func(found)) if found == expected => {}
                None if index >= REQUIRED.len() => {}
                None => return Err(invalid(format!("the module does not export the function {name}"))),
                Some(_) => {
                    let signature = format!("{name}: {parameters:?} -> {results:?}");
                    return Err(invalid(format!("the module exports {name} with another signature than {signature}")));
                }
            }
        }
        Ok(Module { compiled: module, size })
    }

    /// An estimate of the memory that the compiled module occupies.
    pub(crate) fn memory(&self) -> usize {
        self.size.program
    }

    /// Whether the module wants arrays of JSON values also from streams whose pages are bytes.
    pub(crate) fn reads_json(&self) -> bool {
        self.compiled.get_export("reads_json").is_some()
    }

    /// A new instance.
    pub(crate) async fn start(&self, limits: &Limits) -> Result<Box<Machine>, FoldError> {
        pause().await;
        let (mut machine, instance) = self.instantiate(limits)?;
        if let Ok(abi) = instance.get_typed_func::<(), i32>(&machine.store, "abi") {
            let version = machine.call(abi, (), "abi").await?;
            if version != ABI {
                let message =
                    format!("the module uses version {version} of the interface, and this server version {ABI}");
                return Err(FoldError::new(Cause::Abi, message));
            }
        }
        if let Ok(start) = instance.get_typed_func::<(), i32>(&machine.store, "start") {
            let result = machine.call(start, (), "start").await?;
            machine.accepted(result, Cause::Module, "the module cannot start").await?;
        }
        Ok(machine)
    }

    fn instantiate(&self, limits: &Limits) -> Result<(Box<Machine>, wasmi::Instance), FoldError> {
        let mut store = Store::new(self.compiled.engine(), Growth::new(self.size.instance, limits.memory_bytes));
        store.limiter(|growth| growth);
        // What initialises global variables cannot be interrupted.
        let failed = |store: &Store<Growth>, error: wasmi::Error| failure(store, &error, "start");
        store
            .set_fuel(limits.fuel.saturating_mul(INSTRUCTIONS_PER_FUEL).min(10 * FUEL_PORTION))
            .map_err(|error| failed(&store, error))?;
        let instance = wasmi::Instance::new(&mut store, &self.compiled, &[]).map_err(|error| failed(&store, error))?;
        let missing = || FoldError::new(Cause::Module, "the module lacks an export");
        let memory = instance.get_memory(&store, "memory").ok_or_else(missing)?;
        let machine = Machine {
            alloc: instance.get_typed_func(&store, "alloc").map_err(|_| missing())?,
            fold: instance.get_typed_func(&store, "fold").map_err(|_| missing())?,
            save: instance.get_typed_func(&store, "save").map_err(|_| missing())?,
            load: instance.get_typed_func(&store, "load").map_err(|_| missing())?,
            error: instance.get_typed_func(&store, "error").ok(),
            log: instance.get_typed_func(&store, "log").ok(),
            content_type: instance.get_typed_func(&store, "content_type").ok(),
            limits: *limits,
            memory,
            store,
        };
        Ok((Box::new(machine), instance))
    }
}

/// An instance of a module. After an error its state is undefined.
pub(crate) struct Machine {
    store: Store<Growth>,
    memory: Memory,
    alloc: TypedFunc<i32, i32>,
    fold: TypedFunc<(i32, i32), i32>,
    save: TypedFunc<(), i64>,
    load: TypedFunc<(i32, i32), i32>,
    error: Option<TypedFunc<(), i64>>,
    log: Option<TypedFunc<(), i64>>,
    content_type: Option<TypedFunc<(), i64>>,
    limits: Limits,
}

impl Machine {
    /// Folds a page. A call that exceeds its time fails, but runs up to `overtime_factor` times as long to see whether its fuel ends.
    pub(crate) async fn fold(&mut self, page: &[u8], overtime_factor: u32) -> Result<(), FoldError> {
        let place = self.put(page).await?;
        let budget = Budget { shares: 1, overtime_factor };
        let result = self.call_within(self.fold, place, "fold", budget).await.map_err(FoldError::in_event)?;
        self.accepted(result, Cause::Event, "the module refuses an event").await.map_err(FoldError::in_event)
    }

    /// Loads a saved state.
    pub(crate) async fn load(&mut self, state: &[u8]) -> Result<(), FoldError> {
        let place = self.put(state).await?;
        let budget = self.budget_for_state(state.len() * MEMORY_PER_STATE);
        let result = self.call_within(self.load, place, "load", budget).await?;
        self.accepted(result, Cause::State, "the module refuses the saved state").await
    }

    pub(crate) async fn save(&mut self) -> Result<Vec<u8>, FoldError> {
        let budget = self.budget_for_state(self.memory.data_size(&self.store));
        let place = self.call_within(self.save, (), "save", budget).await?;
        if place == SAVE_REFUSED {
            self.accepted(-2, Cause::Trap, "the module cannot save its state").await?;
        }
        let state = self.get(place, "save")?;
        let bytes_max = self.limits.state_bytes;
        if state.len() > bytes_max {
            let message = format!("the state has {} bytes, more than {bytes_max}", state.len());
            return Err(FoldError::new(Cause::StateSize, message));
        }
        Ok(state.to_vec())
    }

    /// The content type of the state.
    pub(crate) async fn content_type(&mut self) -> Result<String, FoldError> {
        let Some(function) = self.content_type else { return Ok("application/json".to_owned()) };
        let place = self.call(function, (), "content_type").await?;
        let text = self.get(place, "content_type")?;
        let is_valid = text.len() <= CONTENT_TYPE_BYTES_MAX
            && text.contains(&b'/')
            && text.iter().all(|byte| matches!(byte, b' '..=b'~'));
        if !is_valid {
            return Err(FoldError::new(Cause::Module, "the function content_type returns no content type"));
        }
        Ok(String::from_utf8_lossy(text).into_owned())
    }

    /// What the module has logged, if it has a log and can still return it.
    pub(crate) async fn log(&mut self) -> Option<String> {
        let place = self.call(self.log?, (), "log").await.ok()?;
        Some(String::from_utf8_lossy(self.get(place, "log").ok()?).into_owned())
    }

    /// The memory of the instance between calls, when it has no stack.
    pub(crate) fn memory(&self) -> usize {
        self.store.data().bytes()
    }

    /// Copies bytes into the memory of the module, and returns their position and length.
    async fn put(&mut self, bytes: &[u8]) -> Result<(i32, i32), FoldError> {
        let too_large = || FoldError::new(Cause::Memory, format!("the module has no room for {} bytes", bytes.len()));
        let len = i32::try_from(bytes.len()).map_err(|_| too_large())?;
        let pointer = self.call(self.alloc, len, "alloc").await?;
        if pointer == 0 {
            return Err(too_large());
        }
        let start = pointer.cast_unsigned() as usize;
        let target =
            self.memory.data_mut(&mut self.store).get_mut(start..).and_then(|rest| rest.get_mut(..bytes.len()));
        target.ok_or_else(|| outside("alloc"))?.copy_from_slice(bytes);
        Ok((pointer, len))
    }

    /// Bytes in the memory of the module. The upper half of `place` is their position, and the lower half their length.
    fn get(&self, place: i64, function: &str) -> Result<&[u8], FoldError> {
        let place = place.cast_unsigned();
        let (start, len) = ((place >> 32) as usize, (place & 0xffff_ffff) as usize);
        let bytes = self.memory.data(&self.store).get(start..).and_then(|rest| rest.get(..len));
        bytes.ok_or_else(|| outside(function))
    }

    /// Turns a result other than 0 into an error, with the message of the module.
    async fn accepted(&mut self, result: i32, cause: Cause, reason: &str) -> Result<(), FoldError> {
        if result == 0 {
            return Ok(());
        }
        let Growth { bytes_max, is_refused, .. } = self.store.data();
        if *is_refused {
            return Err(FoldError::new(Cause::Memory, format!("the module needs more memory than {bytes_max} bytes")));
        }
        let Some(function) = self.error else {
            return Err(FoldError::new(cause, format!("{reason}: it returned {result}")));
        };
        let place = self.call(function, (), "error").await?;
        let text = self.get(place, "error")?;
        let text = String::from_utf8_lossy(&text[..text.len().min(MESSAGE_BYTES_MAX)]);
        Err(FoldError::new(cause, format!("{reason}: {text}")))
    }

    /// Calls a function within the limits.
    async fn call<P: WasmParams, R: WasmResults>(
        &mut self,
        function: TypedFunc<P, R>,
        parameters: P,
        name: &str,
    ) -> Result<R, FoldError> {
        self.call_within(function, parameters, name, Budget { shares: 1, overtime_factor: 1 }).await
    }

    /// The budget of a function that reads or writes a state in this much memory.
    fn budget_for_state(&self, memory_bytes: usize) -> Budget {
        let shares = u32::try_from(1 + memory_bytes.min(self.limits.state_bytes) / SHARE_BYTES).unwrap_or(u32::MAX);
        Budget { shares, overtime_factor: 1 }
    }

    async fn call_within<P: WasmParams, R: WasmResults>(
        &mut self,
        function: TypedFunc<P, R>,
        parameters: P,
        name: &str,
        Budget { shares, overtime_factor }: Budget,
    ) -> Result<R, FoldError> {
        let (fuel, time) = (self.limits.fuel.saturating_mul(shares.into()), self.limits.time.saturating_mul(shares));
        // Earlier calls may have done without more memory.
        self.store.data_mut().is_refused = false;
        let too_slow =
            || FoldError::new(Cause::Time, format!("the function {name} of the module takes longer than {time:?}"));
        let (mut left, mut busy, mut is_late) = (fuel.saturating_mul(INSTRUCTIONS_PER_FUEL), Duration::ZERO, false);
        let mut portion = left.min(FUEL_PORTION);
        self.refuel(portion, name)?;
        let mut call = timed_after_pause(&mut busy, || function.call_resumable(&mut self.store, parameters)).await;
        loop {
            let paused = match call.map_err(|error| failure(&self.store, &error, name))? {
                TypedResumableCall::Finished(_) if is_late => return Err(too_slow()),
                TypedResumableCall::Finished(results) => return Ok(results),
                TypedResumableCall::OutOfFuel(paused) => paused,
                // Modules call no functions of the host.
                TypedResumableCall::HostTrap(_) => return Err(FoldError::new(Cause::Trap, format!("{name} failed"))),
            };
            left -= portion - self.store.get_fuel().unwrap_or_default().min(portion);
            if paused.required_fuel() > left {
                let message = format!("the function {name} of the module uses more fuel than {fuel}");
                return Err(FoldError::new(Cause::Fuel, message));
            }
            if busy >= time.saturating_mul(overtime_factor) {
                return Err(too_slow());
            }
            is_late = busy >= time;
            portion = left.min(FUEL_PORTION.max(paused.required_fuel()));
            self.refuel(portion, name)?;
            call = timed_after_pause(&mut busy, || paused.resume(&mut self.store)).await;
        }
    }

    fn refuel(&mut self, fuel: u64, name: &str) -> Result<(), FoldError> {
        self.store.set_fuel(fuel).map_err(|error| failure(&self.store, &error, name))
    }
}

/// What a call may use.
#[derive(Clone, Copy)]
struct Budget {
    /// How many times it gets the fuel and the time of the limits.
    shares: u32,
    /// How many times its time it may run before it is stopped. It succeeds only within its time.
    overtime_factor: u32,
}

async fn timed_after_pause<T>(busy: &mut Duration, work: impl FnOnce() -> T) -> T {
    pause().await;
    timed(busy, async { work() }).await
}

fn outside(function: &str) -> FoldError {
    FoldError::new(Cause::Trap, format!("the function {function} of the module returns a place outside of its memory"))
}

/// Why a call failed.
fn failure(store: &Store<Growth>, error: &wasmi::Error, function: &str) -> FoldError {
    let Growth { bytes_max, is_refused, .. } = store.data();
    let memory = || {
        let message = format!("the function {function} of the module needs more memory than {bytes_max} bytes");
        FoldError::new(Cause::Memory, message)
    };
    match error.as_trap_code() {
        // Programs that get no memory usually stop themselves.
        _ if *is_refused => memory(),
        Some(TrapCode::GrowthOperationLimited | TrapCode::OutOfSystemMemory) => memory(),
        Some(TrapCode::OutOfFuel) => {
            FoldError::new(Cause::Fuel, format!("the function {function} of the module uses too much fuel"))
        }
        Some(TrapCode::StackOverflow) => {
            FoldError::new(Cause::Trap, format!("the function {function} of the module calls itself too often"))
        }
        _ => FoldError::new(Cause::Trap, format!("the function {function} of the module failed: {error}")),
    }
}

#[cfg(test)]
mod tests;
