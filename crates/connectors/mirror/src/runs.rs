//! Maps source offsets to target offsets, as runs of consecutive records.
//!
//! Differs: `OffsetSyncStore` keeps only 64 offset pairs, so groups rewind to the nearest earlier
//! pair. A run exactly maps a range of records that is contiguous in both clusters.

/// The lower bound of the per-partition run limit.
pub(crate) const MIN_RUNS: usize = 64;

/// Records that have consecutive offsets in the source and in the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetRun {
    /// Source offsets in `from..upstream` have no records to mirror.
    pub(crate) from: i64,
    pub(crate) upstream: i64,
    pub(crate) downstream: i64,
    pub(crate) count: i64,
}

/// A source offset, and a target offset at which a consumer can resume without missing records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetPair {
    pub(crate) upstream: i64,
    pub(crate) downstream: i64,
}

impl OffsetRun {
    pub(crate) fn end(&self) -> OffsetPair {
        OffsetPair {
            upstream: self.upstream + self.count,
            downstream: self.downstream + self.count,
        }
    }

    /// Merges `next` into this run if it is contiguous, and returns whether it was.
    pub(crate) fn extend(&mut self, next: &OffsetRun) -> bool {
        let continues = self.end()
            == OffsetPair {
                upstream: next.upstream,
                downstream: next.downstream,
            };
        self.count += if continues { next.count } else { 0 };
        continues
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Translation {
    Exact(i64),
    /// No run covers the offset.
    Between {
        /// The end of the preceding run.
        before: Option<OffsetPair>,
        /// The target offset at which the following run starts.
        after: Option<i64>,
    },
}

/// One partition's runs, sorted by both source and target offset.
#[derive(Default)]
pub(crate) struct OffsetRuns(Vec<OffsetRun>);

impl OffsetRuns {
    /// Adds the newest run, and keeps at most `limit`.
    pub(crate) fn add(&mut self, run: OffsetRun, limit: usize) {
        // Drop overlapping runs, because a restarted task mirrors those records again.
        self.0
            .truncate(self.0.partition_point(|old| old.upstream < run.from));
        if let Some(last) = self.0.last_mut() {
            last.count = last.count.min(run.from - last.upstream);
        }
        // The target was truncated or re-created, so the old runs may point at other records.
        if self
            .0
            .last()
            .is_some_and(|last| last.end().downstream > run.downstream)
        {
            self.0.clear();
        }
        if !self.0.last_mut().is_some_and(|last| last.extend(&run)) {
            self.0.push(run);
        }
        self.limit(limit);
    }

    /// Evicts every other run in the older half. Affected groups fall back to the preceding run.
    pub(crate) fn limit(&mut self, limit: usize) {
        while self.0.len() > limit.max(MIN_RUNS) {
            let half = self.0.len() / 2;
            let mut index = 0..;
            self.0.retain(|_| {
                index
                    .next()
                    .is_some_and(|index| index >= half || index % 2 == 0)
            });
            self.0.shrink_to(limit + 1);
        }
    }

    pub(crate) fn translate(&self, offset: i64) -> Translation {
        let (earlier, later) = self
            .0
            .split_at(self.0.partition_point(|run| run.from <= offset));
        match earlier.last() {
            Some(run) if offset <= run.end().upstream => {
                Translation::Exact(run.downstream + (offset - run.upstream).max(0))
            }
            last => Translation::Between {
                before: last.map(OffsetRun::end),
                after: later.first().map(|run| run.downstream),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Copy(usize),
        /// The target gets a marker, or the records of an aborted transaction.
        Marker,
        /// The task restarts this many records earlier.
        Restart(usize),
        /// Records are copied, but their offset syncs are lost.
        Unnoted(usize),
        /// Java copies records, and writes a sync only for the last.
        Java(usize),
        TargetMadeAgain,
    }

    /// The source's record offsets, and the source offset that each target offset mirrors.
    struct Model {
        source: Vec<i64>,
        target: Vec<Option<i64>>,
        /// The number of source records that the task has processed.
        passed: usize,
        runs: OffsetRuns,
    }

    impl Model {
        fn run(gaps: &[i64], steps: &[Step], limit: usize) -> Model {
            let source = gaps
                .iter()
                .scan(-1, |offset, gap| {
                    Some(*offset + 1 + gap).inspect(|next| *offset = *next)
                })
                .collect();
            let mut model = Model {
                source,
                target: Vec::new(),
                passed: 0,
                runs: OffsetRuns::default(),
            };

            for step in steps {
                match *step {
                    Step::Copy(count) => model
                        .copy(count)
                        .into_iter()
                        .for_each(|run| model.runs.add(run, limit)),
                    Step::Marker => model.target.push(None),
                    Step::Restart(back) => {
                        model.passed = model.passed.saturating_sub(back);
                        model
                            .copy(1)
                            .into_iter()
                            .for_each(|run| model.runs.add(run, limit));
                    }
                    Step::Unnoted(count) => drop(model.copy(count)),
                    Step::Java(count) => {
                        model.copy(count).pop().into_iter().for_each(|run| {
                            model.runs.add(
                                OffsetRun {
                                    from: run.upstream,
                                    ..run
                                },
                                limit,
                            )
                        });
                    }
                    Step::TargetMadeAgain if model.passed < model.source.len() => {
                        model.target.clear();
                        model
                            .copy(1)
                            .into_iter()
                            .for_each(|run| model.runs.add(run, limit));
                    }
                    Step::TargetMadeAgain => {}
                }
            }

            model
        }

        fn copy(&mut self, count: usize) -> Vec<OffsetRun> {
            let mut runs = Vec::new();
            for index in self.passed..(self.passed + count).min(self.source.len()) {
                let from = index
                    .checked_sub(1)
                    .map_or(0, |before| self.source[before] + 1);
                runs.push(OffsetRun {
                    from,
                    upstream: self.source[index],
                    downstream: self.target.len() as i64,
                    count: 1,
                });
                self.target.push(Some(self.source[index]));
            }
            self.passed += runs.len();
            runs
        }

        fn translated(&self, offset: i64) -> Option<usize> {
            match self.runs.translate(offset) {
                Translation::Exact(downstream) => Some(downstream as usize),
                Translation::Between { before, .. } => before.map(|pair| pair.downstream as usize),
            }
        }

        fn end(&self) -> i64 {
            self.source.last().map_or(0, |last| last + 3)
        }
    }

    fn gaps() -> impl Strategy<Value = Vec<i64>> {
        prop::collection::vec(prop_oneof![2 => Just(0), 1 => 1..4i64], 1..400)
    }

    fn synced_step() -> impl Strategy<Value = Step> {
        prop_oneof![4 => (1..30usize).prop_map(Step::Copy), 2 => Just(Step::Marker), 1 => (0..20usize).prop_map(Step::Restart)]
    }

    fn any_step() -> impl Strategy<Value = Step> {
        let unnoted = (1..20usize).prop_map(Step::Unnoted);
        let java = (1..20usize).prop_map(Step::Java);
        prop_oneof![30 => synced_step(), 5 => unnoted, 5 => java, 1 => Just(Step::TargetMadeAgain)]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_group_never_misses_a_record(gaps in gaps(), steps in prop::collection::vec(any_step(), 0..50)) {
            let mut model = Model::run(&gaps, &steps, MIN_RUNS);
            prop_assert!(model.runs.0.len() <= MIN_RUNS);
            model.copy(gaps.len());
            for offset in 0..model.end() {
                let Some(downstream) = model.translated(offset) else { continue };
                let mut unread = model.target[downstream..].iter().flatten().copied().collect::<Vec<_>>();
                unread.sort_unstable();
                let missed = model.source.iter().find(|record| **record >= offset && unread.binary_search(record).is_err());
                prop_assert_eq!(missed, None, "from {} in the source and {} in the target", offset, downstream);
            }
        }

        #[test]
        fn a_group_resumes_at_the_latest_copy_of_its_next_record(gaps in gaps(), mut steps in prop::collection::vec(synced_step(), 0..50)) {
            steps.push(Step::Copy(gaps.len()));
            let model = Model::run(&gaps, &steps, usize::MAX);
            for offset in 0..model.end() {
                let downstream = model.translated(offset).expect("a translation");
                let first_read = (downstream..model.target.len()).find(|index| model.target[*index].is_some());
                let next = model.source.iter().find(|record| **record >= offset);
                prop_assert_eq!(first_read, next.and_then(|next| model.target.iter().rposition(|copy| *copy == Some(*next))));
            }
        }
    }
}
