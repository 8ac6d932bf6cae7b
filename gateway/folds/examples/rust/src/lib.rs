//! The interface between the state and the server. There is usually nothing to change here.

mod state;

use std::cell::RefCell;
use std::ptr::slice_from_raw_parts_mut;

use state::{Event, State, add};

thread_local! {
    static STATE: RefCell<State> = RefCell::default();
    /// The last text for the server.
    static TEXT: RefCell<Vec<u8>> = RefCell::default();
}

/// Makes room for a page or a state, which `fold` and `load` release.
#[unsafe(no_mangle)]
pub extern "C" fn alloc(length: usize) -> *mut u8 {
    Box::into_raw(vec![0_u8; length].into_boxed_slice()).cast()
}

/// Folds a page: a JSON array of events.
#[unsafe(no_mangle)]
pub extern "C" fn fold(page: *mut u8, length: usize) -> i32 {
    let page = take(page, length);
    match serde_json::from_slice::<Vec<Event>>(&page) {
        Ok(events) => STATE.with(|state| {
            events.into_iter().for_each(|event| add(&mut state.borrow_mut(), event));
            0
        }),
        Err(error) => fail(&error),
    }
}

/// The state as JSON.
#[unsafe(no_mangle)]
pub extern "C" fn save() -> u64 {
    put(STATE.with(|state| serde_json::to_vec(&*state.borrow())).unwrap_or_default())
}

/// Replaces the state by a saved one.
#[unsafe(no_mangle)]
pub extern "C" fn load(saved: *mut u8, length: usize) -> i32 {
    match serde_json::from_slice(&take(saved, length)) {
        Ok(loaded) => STATE.with(|state| {
            state.replace(loaded);
            0
        }),
        Err(error) => fail(&error),
    }
}

/// Why `fold` or `load` did not return 0.
#[unsafe(no_mangle)]
pub extern "C" fn error() -> u64 {
    put(TEXT.with(|text| text.take()))
}

fn fail(error: &serde_json::Error) -> i32 {
    put(error.to_string().into_bytes());
    1
}

/// The bytes that the server wrote to memory from `alloc`.
fn take(start: *mut u8, length: usize) -> Box<[u8]> {
    // SAFETY: the server passes what `alloc` returned, and passes it once.
    unsafe { Box::from_raw(slice_from_raw_parts_mut(start, length)) }
}

/// A text for the server: its position in the upper half, and its length in the lower half.
fn put(text: Vec<u8>) -> u64 {
    let place = (text.as_ptr() as u64) << 32 | text.len() as u64;
    TEXT.with(|last| last.replace(text));
    place
}
