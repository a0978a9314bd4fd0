//! The standard library's locks, without poisoning.
//!
//! A panic in one request must not make every later request panic. Use `std::sync::Mutex` only
//! where the code acts on a poisoned lock. `parking_lot` is not an option: its locks are not
//! `RefUnwindSafe`, so released types that contain one could no longer be used in `catch_unwind`.

use std::sync::{
    self, LockResult, MutexGuard, RwLockReadGuard, RwLockWriteGuard, TryLockError, TryLockResult,
};

fn ignore_poison<G>(result: LockResult<G>) -> G {
    match result {
        Ok(guard) => guard,
        Err(poisoned) => poisoned.into_inner(),
    }
}

fn guard_if_acquired<G>(result: TryLockResult<G>) -> Option<G> {
    match result {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

#[derive(Debug, Default)]
pub struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Mutex<T> {
        Mutex(sync::Mutex::new(value))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        ignore_poison(self.0.lock())
    }

    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        guard_if_acquired(self.0.try_lock())
    }

    pub fn get_mut(&mut self) -> &mut T {
        ignore_poison(self.0.get_mut())
    }

    pub fn into_inner(self) -> T {
        ignore_poison(self.0.into_inner())
    }
}

#[derive(Debug, Default)]
pub struct RwLock<T>(sync::RwLock<T>);

impl<T> RwLock<T> {
    pub const fn new(value: T) -> RwLock<T> {
        RwLock(sync::RwLock::new(value))
    }

    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        ignore_poison(self.0.read())
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        ignore_poison(self.0.write())
    }

    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        guard_if_acquired(self.0.try_read())
    }

    pub fn try_write(&self) -> Option<RwLockWriteGuard<'_, T>> {
        guard_if_acquired(self.0.try_write())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locks_are_usable_after_their_holder_panics() {
        let mutex = Mutex::new(1);
        let rw_lock = RwLock::new(2);
        let result = std::panic::catch_unwind(|| {
            let _guards = (mutex.lock(), rw_lock.write());
            std::panic::panic_any(mutex.try_lock().is_none() && rw_lock.try_read().is_none());
        });
        assert_eq!(
            result.unwrap_err().downcast_ref(),
            Some(&true),
            "a held lock is not available"
        );
        assert_eq!((*mutex.lock(), *rw_lock.read()), (1, 2));
        assert!(mutex.try_lock().is_some() && rw_lock.try_write().is_some());
    }
}
