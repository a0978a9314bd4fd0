//! Patches a process's vDSO so that it reads simulated time.
//!
//! Programs read the clock through the vDSO, without a system call. Trapping every read would
//! dominate the run time, so `clock_gettime` is replaced with code that loads a value written by
//! the simulator. The other vDSO symbols are hidden, so libc falls back to system calls.

use anyhow::{Context, Result};

use super::tracee::Tracee;

/// Machine code for `clock_gettime`. Monotonic time is at byte 48, the wall clock offset at 56.
#[rustfmt::skip]
const CLOCK_GETTIME: [u8; 48] = [
    0x48, 0x8b, 0x05, 41, 0, 0, 0, // mov rax, [monotonic]
    0x85, 0xff,                    // test edi, edi: CLOCK_REALTIME is 0
    0x75, 7,                       // jnz over the next instruction
    0x48, 0x03, 0x05, 38, 0, 0, 0, // add rax, [lead]
    0x31, 0xd2,                    // xor edx, edx
    0xb9, 0x00, 0xca, 0x9a, 0x3b,  // mov ecx, 1000000000
    0x48, 0xf7, 0xf1,              // div rcx
    0x48, 0x89, 0x06,              // mov [rsi], rax
    0x48, 0x89, 0x56, 0x08,        // mov [rsi + 8], rdx
    0x31, 0xc0,                    // xor eax, eax
    0xc3,                          // ret
    0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
];

pub(super) struct Clock {
    address: u64,
    shown_ns: u64,
}

impl Clock {
    /// Replaces the clock of a process that has not run yet.
    pub(super) fn install(tracee: Tracee, wall_lead_ns: u64) -> Result<Clock> {
        let maps = std::fs::read_to_string(format!("/proc/{}/maps", tracee.id()))?;
        let line = maps
            .lines()
            .find(|line| line.ends_with("[vdso]"))
            .context("the process has no vDSO")?;
        let bounds: Vec<u64> = line
            .split(['-', ' '])
            .take(2)
            .map(|hex| u64::from_str_radix(hex, 16))
            .collect::<Result<_, _>>()?;
        let start = bounds[0];
        let end = bounds[1];
        let before = tracee.read_memory_ranges(&[(start, (end - start) as usize)])?;
        let mut image = before.clone();
        let code = hide_non_clock_symbols(&mut image).context("the vDSO has no clock_gettime")?;
        // 48 bytes of code are followed by two words: the simulated time, and the wall clock's
        // lead.
        image[code..code + 48].copy_from_slice(&CLOCK_GETTIME);

        image[code + 48..code + 56].fill(0);
        image[code + 56..code + 64].copy_from_slice(&wall_lead_ns.to_le_bytes());

        for (at, (old, new)) in before
            .as_chunks::<8>()
            .0
            .iter()
            .zip(image.as_chunks().0)
            .enumerate()
        {
            if old != new {
                tracee.poke(start + 8 * at as u64, u64::from_le_bytes(*new))?;
            }
        }

        Ok(Clock {
            address: start + code as u64 + 48,
            shown_ns: 0,
        })
    }

    pub(super) fn set_time(&mut self, tracee: Tracee, now_ns: u64) -> Result<()> {
        if std::mem::replace(&mut self.shown_ns, now_ns) != now_ns {
            tracee.poke(self.address, now_ns)?;
        }
        Ok(())
    }
}

/// Mangles all symbol names in the vDSO except `clock_gettime`, and returns its offset.
fn hide_non_clock_symbols(image: &mut [u8]) -> Option<usize> {
    const DYNAMIC_SYMBOLS: usize = 11;

    // The offsets are those of ELF64, whose fields are little-endian here.
    let field = |image: &[u8], at: usize, len: usize| {
        image[at..at + len]
            .iter()
            .rev()
            .fold(0, |sum, &byte| sum << 8 | byte as usize)
    };
    // The file header has `e_shnum` at 0x3c and `e_shoff` at 0x28. A section header has 64 bytes:
    // `sh_type` at 4, `sh_offset` at 0x18, `sh_size` at 0x20 and `sh_link` at 0x28.
    let sections: Vec<usize> = (0..field(image, 0x3c, 2))
        .map(|index| field(image, 0x28, 8) + 64 * index)
        .collect();
    let symbols = *sections
        .iter()
        .find(|&&section| field(image, section + 4, 4) == DYNAMIC_SYMBOLS)?;
    let names = field(image, sections[field(image, symbols + 0x28, 4)] + 0x18, 8);
    let first = field(image, symbols + 0x18, 8);
    let size = field(image, symbols + 0x20, 8);

    let mut clock = None;
    // A symbol has 24 bytes: `st_name` at 0 and `st_value` at 8.
    for symbol in (first..first + size).step_by(24) {
        let name = names + field(image, symbol, 4);
        if image[name..].starts_with(b"__vdso_clock_gettime\0") {
            clock = Some(field(image, symbol + 8, 8));
        } else if image[name..].starts_with(b"__vdso_") {
            image[name] = b'x';
        }
    }

    clock
}
