//! The programs' allocator: mimalloc, behind a cache of the blocks that each thread has just freed.
//!
//! mimalloc hands out all other blocks of a page before it reuses a freed one. That suits a busy
//! thread. But a node that serves a few thousand requests per second sleeps between them, and
//! finds each such block outside the processor's caches. The block that was freed last is in them.
//!
//! Invariant: a block of up to [`MAX_CACHED_BYTES`] always has the full size of its class, so it
//! can serve any later request of that class.
//! Invariant: a thread caches less than 512 KiB, and frees it when it ends.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ptr;
use std::time::Duration;

use mimalloc::MiMalloc;

/// Enough for the futures of requests, and for the buffers of small TLS records.
const MAX_CACHED_BYTES: usize = 8 << 10;
const MAX_BLOCKS_PER_CLASS: usize = 8;
/// The alignment of cached blocks, and the step between the sizes of the smallest classes.
const ALIGNMENT: usize = 16;
const CLASSES: usize = 32;
const COLLECT_INTERVAL: Duration = Duration::from_secs(1);

/// A size class. As in mimalloc, there are four for each doubling, so rounding up wastes nothing.
#[derive(Clone, Copy, PartialEq)]
struct Class {
    index: usize,
    layout: Layout,
}

impl Class {
    /// Returns `None` for a block that is never cached.
    fn of(layout: Layout) -> Option<Class> {
        if layout.size() > MAX_CACHED_BYTES || layout.align() > ALIGNMENT {
            return None;
        }

        let last_byte = layout.size().saturating_sub(1);
        let doublings = (last_byte / (4 * ALIGNMENT)).max(1).ilog2();
        let step = ALIGNMENT << doublings;
        let steps = last_byte / step;
        Some(Class {
            index: 4 * doublings as usize + steps,
            layout: Layout::from_size_align((steps + 1) * step, ALIGNMENT).ok()?,
        })
    }
}

/// A stack of free blocks for each class. Nothing is stored in the blocks themselves, because
/// reading it there would wait for the memory.
struct Cache {
    lens: [Cell<u8>; CLASSES],
    blocks: [[Cell<*mut u8>; MAX_BLOCKS_PER_CLASS]; CLASSES],
}

thread_local! {
    static CACHE: Cache = const {
        Cache {
            lens: [const { Cell::new(0) }; CLASSES],
            blocks: [const { [const { Cell::new(ptr::null_mut()) }; _] }; CLASSES],
        }
    };
}

impl Cache {
    fn take(&self, class: Class) -> Option<*mut u8> {
        let len = self.lens[class.index].get().checked_sub(1)?;
        self.lens[class.index].set(len);
        Some(self.blocks[class.index][usize::from(len)].get())
    }

    /// Takes over an unused block of `class`. Returns false if the cache is full.
    fn keep(&self, class: Class, block: *mut u8) -> bool {
        let len = self.lens[class.index].get();
        let Some(place) = self.blocks[class.index].get(usize::from(len)) else {
            return false;
        };

        place.set(block);
        self.lens[class.index].set(len + 1);
        true
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        let sizes = (ALIGNMENT..=MAX_CACHED_BYTES).step_by(ALIGNMENT);
        let layouts = sizes.flat_map(|size| Layout::from_size_align(size, ALIGNMENT));
        for class in layouts.flat_map(Class::of) {
            while let Some(block) = self.take(class) {
                // SAFETY: mimalloc has allocated the block with this layout.
                unsafe { MiMalloc.dealloc(block, class.layout) };
            }
        }
    }
}

pub struct Allocator;

impl Allocator {
    /// Starts the thread that returns freed memory to the system. mimalloc does that only while it
    /// is in use, so an idle server would keep hundreds of megabytes after one large response.
    pub fn start_collector(&self) {
        let collect = || {
            loop {
                std::thread::sleep(COLLECT_INTERVAL);
                mimalloc::collect(false);
            }
        };
        // A process that may start no thread works without it.
        let _ = std::thread::Builder::new()
            .name("allocator".to_owned())
            .spawn(collect);
    }
}

// SAFETY: every block comes from mimalloc, has at least the requested size and alignment, and
// belongs either to one caller or to one thread's cache.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let class = Class::of(layout);
        // `try_with` fails only while the thread ends.
        let cached = class.and_then(|class| CACHE.try_with(|cache| cache.take(class)).ok()?);
        // SAFETY: the size is not 0, as the caller guarantees.
        cached.unwrap_or_else(|| unsafe { MiMalloc.alloc(class.map_or(layout, |it| it.layout)) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's guarantees are passed on, and the block has `layout.size()` bytes.
        unsafe {
            // mimalloc knows which large blocks are zero already, and leaves them untouched.
            if Class::of(layout).is_none() {
                return MiMalloc.alloc_zeroed(layout);
            }

            let block = self.alloc(layout);
            if !block.is_null() {
                block.write_bytes(0, layout.size());
            }
            block
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: `alloc` has chosen the same class for this layout, and the caller is done.
        unsafe {
            match Class::of(layout) {
                Some(class) if CACHE.try_with(|cache| cache.keep(class, block)) == Ok(true) => {}
                class => MiMalloc.dealloc(block, class.map_or(layout, |it| it.layout)),
            }
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that `block` has `layout`, and that the new one is valid.
        unsafe {
            let new_layout = Layout::from_size_align_unchecked(new_size, layout.align());
            match (Class::of(layout), Class::of(new_layout)) {
                (None, None) => return MiMalloc.realloc(block, layout, new_size),
                (old, new) if old == new => return block,
                _ => {}
            }

            let new_block = self.alloc(new_layout);
            if !new_block.is_null() {
                new_block.copy_from_nonoverlapping(block, layout.size().min(new_size));
                self.dealloc(block, layout);
            }
            new_block
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    #[test]
    fn each_class_has_one_size_which_holds_its_requests() {
        let mut sizes = BTreeMap::new();
        for size in 1..=MAX_CACHED_BYTES {
            let layout = Layout::from_size_align(size, 1).expect("a layout");
            let class = Class::of(layout).expect("a class");
            let class_size = *sizes.entry(class.index).or_insert(class.layout.size());

            assert_eq!(class.layout.size(), class_size);
            assert!(size <= class_size && class_size < size + ALIGNMENT.max(size / 4 + 1));
        }

        assert!(sizes.keys().copied().eq(0..CLASSES));
        assert!(sizes.values().sum::<usize>() * MAX_BLOCKS_PER_CLASS < 512 << 10);
    }

    #[test]
    fn the_block_that_was_freed_last_is_reused_and_can_be_zeroed() {
        let used = std::hint::black_box(vec![0xff_u8; 3000]);
        let address = used.as_ptr().addr();
        drop(used);

        let zeroed = std::hint::black_box(vec![0_u8; 2990]);
        assert_eq!(zeroed.as_ptr().addr(), address);
        assert!(zeroed.iter().all(|&byte| byte == 0));
    }

    #[test]
    fn a_larger_alignment_is_kept() {
        #[repr(align(256))]
        struct Aligned(#[expect(dead_code)] u8);

        drop([(); 20].map(|()| vec![0_u8; 256]));
        let blocks = [(); 20].map(|()| Box::new(Aligned(0)));
        assert!(blocks.iter().all(|block| (&raw const **block).is_aligned()));
    }

    #[test]
    fn blocks_keep_their_content_when_they_are_resized_and_change_threads() {
        let mut blocks = vec![Vec::<u8>::new(); 64];
        for round in 0..20_usize {
            let resize = move || {
                for step in 0..1000 {
                    let number = (step * 31 + round) % blocks.len();
                    let size = (step * 7919 + round) % (2 << (step % 15));
                    let block = &mut blocks[number];
                    assert!(block.iter().all(|&byte| byte == number as u8));

                    block.resize(size, number as u8);
                    block.shrink_to_fit();
                }
                blocks
            };
            blocks = std::thread::spawn(resize).join().expect("no panic");
        }
    }
}
