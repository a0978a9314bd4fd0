//! Windows sets no such limits. `unix.rs` says what each function is for.

pub fn raise_open_files() {}

pub fn reserve_open_files() {}

pub fn open_files() -> usize {
    usize::MAX
}

pub fn allocation() -> Option<usize> {
    None
}

/// The same on x86-64 and arm64.
pub fn page_size() -> usize {
    4096
}

/// Windows counts CPU time in units of 100 ns.
pub fn clock_ticks_per_second() -> u64 {
    10_000_000
}
