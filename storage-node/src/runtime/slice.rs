//! Requests short time slices from the Linux scheduler for latency-critical threads.

/// The scheduler runs threads with short slices before threads that compute for long.
#[cfg(target_os = "linux")]
const SLICE_NS: u64 = 100_000;

/// Asks the scheduler to run this thread soon after each wake-up, because other threads wait for it. Without support
/// the thread works the same, with more latency.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "there is no safe way to this system call")]
pub(super) fn ask_for_short() {
    /// First version of the `struct sched_attr` of Linux. Policy 0 is the default policy.
    #[repr(C)]
    #[derive(Default)]
    struct Attributes {
        size: u32,
        policy: u32,
        flags: u64,
        nice: i32,
        priority: u32,
        runtime: u64,
        deadline: u64,
        period: u64,
    }
    // The call also sets the nice value.
    let Ok(nice) = rustix::process::getpriority_process(None) else { return };
    let size = size_of::<Attributes>() as u32;
    let attributes = Attributes { size, nice, runtime: SLICE_NS, ..Attributes::default() };
    // SAFETY: the call reads `size` bytes at the address, and writes nothing.
    unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
}

#[cfg(not(target_os = "linux"))]
pub(super) fn ask_for_short() {}
