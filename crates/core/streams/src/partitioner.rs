//! Custom partitioners.

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

/// A custom partitioner: a key's partition is its number modulo the partition count.
///
/// Use it with [`Topic::partitioner`](crate::Topic::partitioner) and
/// [`Stream::repartition_by`](crate::Stream::repartition_by). Topics that share a join or store
/// must use clones of one partitioner, or the topology is rejected.
#[doc(alias = "StreamPartitioner")]
pub struct Partitioner<K> {
    pub(crate) untyped: AnyPartitioner,
    keys: PhantomData<fn(&K)>,
}

impl<K: 'static> Partitioner<K> {
    /// `number` must give a key the same number in every process and every release. The hashers of
    /// the standard library do not promise that.
    pub fn new(number: impl Fn(&K) -> u32 + Send + Sync + 'static) -> Partitioner<K> {
        let untyped = AnyPartitioner(Arc::new(move |key: &dyn Any| {
            key.downcast_ref().map(&number)
        }));
        Partitioner {
            untyped,
            keys: PhantomData,
        }
    }
}

impl<K> Clone for Partitioner<K> {
    fn clone(&self) -> Self {
        Partitioner {
            untyped: self.untyped.clone(),
            keys: PhantomData,
        }
    }
}

impl<K> fmt::Debug for Partitioner<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.untyped.fmt(f)
    }
}

type PartitionFn = dyn Fn(&dyn Any) -> Option<u32> + Send + Sync;

/// A type-erased partitioner, compared by identity.
#[derive(Clone)]
pub(crate) struct AnyPartitioner(Arc<PartitionFn>);

impl AnyPartitioner {
    /// Returns `None` for a key of another type.
    pub(crate) fn number(&self, key: &dyn Any) -> Option<u32> {
        (self.0)(key)
    }
}

impl PartialEq for AnyPartitioner {
    fn eq(&self, other: &AnyPartitioner) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Debug for AnyPartitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Partitioner").finish_non_exhaustive()
    }
}

pub(crate) fn partition_for_number(number: u32, partitions: usize) -> i32 {
    (number as usize % partitions.max(1)) as i32
}
