//! Primary-key table-table joins.

use std::rc::Rc;
use std::sync::Arc;

use super::outlet::Outlet;
use super::stream::Stream;
use super::table::{Change, LATEST, Lookup, Table, UpstreamRequirement, non_null};
use crate::codec::Data;
use crate::context::{Cx, Flow};
use crate::topology::Flag;

/// Joins a left and a right value. Returns `None` if there is no result row.
type Join<V, W, R> = Arc<dyn Fn(Option<&V>, Option<&W>) -> Option<R> + Send + Sync>;

impl<K: Data, V: Data> Table<K, V> {
    /// Inner-joins two tables by key. If one is derived from the other, the join keeps copies of
    /// both, in the stores `NAME-left-store` and `NAME-right-store`.
    pub fn join<W: Data, R: Data>(
        &self,
        name: &str,
        other: &Table<K, W>,
        join: impl Fn(&V, &W) -> R + Send + Sync + 'static,
    ) -> Table<K, R> {
        self.join_tables(
            name,
            other,
            [false, false],
            Arc::new(move |left, right| non_null(join(left?, right?))),
        )
    }

    /// Like [`join`](Self::join), with a row for each key of this table.
    #[doc(alias = "leftJoin")]
    pub fn left_join<W: Data, R: Data>(
        &self,
        name: &str,
        other: &Table<K, W>,
        join: impl Fn(&V, Option<&W>) -> R + Send + Sync + 'static,
    ) -> Table<K, R> {
        self.join_tables(
            name,
            other,
            [true, false],
            Arc::new(move |left, right| non_null(join(left?, right))),
        )
    }

    /// Like [`join`](Self::join), with a row for each key of either table.
    #[doc(alias = "outerJoin")]
    pub fn outer_join<W: Data, R: Data>(
        &self,
        name: &str,
        other: &Table<K, W>,
        join: impl Fn(Option<&V>, Option<&W>) -> R + Send + Sync + 'static,
    ) -> Table<K, R> {
        let join = move |left: Option<&V>, right: Option<&W>| {
            (left.is_some() || right.is_some())
                .then(|| join(left, right))
                .and_then(non_null)
        };
        self.join_tables(name, other, [true, true], Arc::new(join))
    }

    /// Joins two tables on their keys. The flags say whether a side's unmatched rows are emitted.
    fn join_tables<W: Data, R: Data>(
        &self,
        name: &str,
        other: &Table<K, W>,
        [keeps_left, keeps_right]: [bool; 2],
        join: Join<V, W, R>,
    ) -> Table<K, R> {
        // Detect self-joins, where each side would see the other's update too early.
        let feeds = |holders: &[usize], node| {
            let above = self.changes.app.builder().ancestors(node, false);
            holders.iter().any(|holder| above.contains(holder))
        };

        let (left, right) = if feeds(&self.holders, other.changes.node)
            || feeds(&other.holders, self.changes.node)
        {
            (
                self.materialize(format!("{name}-left-store")),
                other.materialize(format!("{name}-right-store")),
            )
        } else {
            (self.clone(), other.clone())
        };

        if keeps_left {
            (left.demand)(UpstreamRequirement::Old);
        }

        if keeps_right {
            (right.demand)(UpstreamRequirement::Old);
        }

        let left_rows = left.enable_lookup();
        let right_rows = right.enable_lookup();
        let sends_old = Flag::default();
        let mut builder = left.changes.app.builder();
        builder.copartition(left.changes.node, right.changes.node);

        let node = builder.node(&[left.changes.node, right.changes.node]);
        let key = left.changes.key.clone().or(right.changes.key.clone());
        let changes = Stream {
            app: left.changes.app.share(),
            node,
            out: Outlet::new(),
            key,
            value: None,
            rekeyed: false,
        };

        let forwards = join.clone();
        let backwards = join.clone();
        left.changes.out.attach(join_side_operator(
            right_rows.clone(),
            keeps_left,
            sends_old.clone(),
            changes.out.clone(),
            forwards,
        ));

        let backwards = Arc::new(move |right: Option<&W>, left: Option<&V>| backwards(left, right));
        right.changes.out.attach(join_side_operator(
            left_rows.clone(),
            keeps_right,
            sends_old.clone(),
            changes.out.clone(),
            backwards,
        ));

        let lookup = move |cx: &mut Cx, key: &K, _| {
            let (left, left_time) = left_rows(cx, key, LATEST)?.unzip();
            let (right, right_time) = right_rows(cx, key, LATEST)?.unzip();
            Ok(join(left.as_ref(), right.as_ref()).zip(left_time.max(right_time)))
        };

        let demands = [left.demand.clone(), right.demand.clone()];
        let demand = move |demand| {
            if demand != UpstreamRequirement::Lookup {
                demands
                    .iter()
                    .for_each(|side| _ = side(UpstreamRequirement::Old));
                sends_old.set();
            }
            true
        };

        let holders = [&left.holders[..], &right.holders].concat();
        let grace_ms = left.grace_ms.max(right.grace_ms);
        Table {
            changes,
            value: None,
            lookup: Arc::new(lookup),
            demand: Rc::new(demand),
            holders,
            versioned: false,
            grace_ms,
        }
    }
}

/// Returns the operator that joins one side's changes with the `others` table. `alone` means that
/// this side's rows give results even without a match.
fn join_side_operator<K: Data, V: Data, W: Data, R: Data>(
    others: Lookup<K, W>,
    alone: bool,
    sends_old: Flag,
    out: Outlet<K, Change<R>>,
    join: Join<V, W, R>,
) -> impl Fn(&mut Cx, K, Change<V>) -> Flow + Send + Sync {
    move |cx, key, change| {
        if !change.latest {
            return Ok(());
        }

        let (other, timestamp) = others(cx, &key, LATEST)?.unzip();
        if other.is_none() && (!alone || change.new.is_none() && change.old.is_none()) {
            return Ok(());
        }

        let new = join(change.new.as_ref(), other.as_ref());
        let old = if sends_old.is_set() {
            join(change.old.as_ref(), other.as_ref())
        } else {
            None
        };

        cx.at(cx.record.timestamp.max(timestamp.unwrap_or(0)), |cx| {
            out.emit(
                cx,
                key,
                Change {
                    new,
                    old,
                    latest: true,
                },
            )
        })
    }
}
