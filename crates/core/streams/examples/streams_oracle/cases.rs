//! Generates a random topology and input records from a seed.

use ottla_streams_core::Topology;
use ottla_wire::common::random::Random;
use serde::{Deserialize, Serialize};

use crate::operators::{self, Operator};

/// Versioned stores are rare here: Java has them only in RocksDB, which is 100 times slower.
const SEEDS_FOR_ONE_VERSIONED: u64 = 100;

/// The index of the source, key, value, timestamp, and whether there is a header.
type Input = (usize, Option<String>, Option<String>, i64, bool);

#[derive(Serialize, Deserialize)]
pub(crate) struct Case {
    pub seed: u64,
    pub operators: Vec<Operator>,
    pub records: Vec<Input>,
    pub written: Vec<String>,
}

#[derive(Clone, Copy, PartialEq)]
enum OutputKind {
    Stream,
    Table,
    Windows,
    Global,
}

use OutputKind::{Global, Stream, Table, Windows};

/// Each operator's name, input kinds and output kind.
const OPERATORS: &[(&str, &[OutputKind], OutputKind)] = &[
    ("filter", &[Stream], Stream),
    ("map", &[Stream], Stream),
    ("flat_map", &[Stream], Stream),
    ("key_by", &[Stream], Stream),
    ("key_by", &[Stream], Stream),
    ("merge", &[Stream, Stream], Stream),
    ("repartition", &[Stream], Stream),
    ("process", &[Stream], Stream),
    ("to_table", &[Stream], Table),
    ("aggregate", &[Stream], Table),
    ("cogroup", &[Stream, Stream], Table),
    ("hopping", &[Stream], Windows),
    ("sliding", &[Stream], Windows),
    ("sessions", &[Stream], Windows),
    ("join_table", &[Stream, Table], Stream),
    ("join_global", &[Stream, Global], Stream),
    ("join_within", &[Stream, Stream], Stream),
    ("join_within", &[Stream, Stream], Stream),
    ("changes", &[Table], Stream),
    ("filter_table", &[Table], Table),
    ("map_table", &[Table], Table),
    ("materialize", &[Table], Table),
    ("regroup", &[Table], Table),
    ("suppress", &[Table], Table),
    ("join_tables", &[Table, Table], Table),
    ("join_tables", &[Table, Table], Table),
    ("join_by", &[Table, Table], Table),
    ("window_changes", &[Windows], Stream),
    ("filter_windows", &[Windows], Windows),
    ("suppress_windows", &[Windows], Windows),
    ("regroup_windows", &[Windows], Table),
];

pub(crate) fn generate(seed: u64) -> Case {
    let mut random = Random::new(seed);
    let operators = loop {
        let operators = draw_operators(&mut random, seed.is_multiple_of(SEEDS_FOR_ONE_VERSIONED));
        let Ok(description) = Topology::describe("app", |app| operators::build(app, &operators))
        else {
            continue;
        };

        // Avoid Java quirks: wrong joins of a table with itself, and a driver-wide stream time.
        let has_copies = description
            .stores()
            .iter()
            .any(|store| store.ends_with("-left-store"));

        // Java fires simultaneous timers in an undefined order.
        let timers = operators
            .iter()
            .filter(|operator| operator.name == "process" && operator.flag)
            .count();

        let is_single_subtopology = || !description.to_string().contains("Sub-topology: 1");
        if !has_copies && timers <= usize::from(is_single_subtopology()) {
            break operators;
        }
    };

    let sources: Vec<_> = (0..operators.len())
        .filter(|at| operators[*at].inputs.is_empty())
        .collect();

    // Java throws when a left join looks up a null key in a versioned table.
    let needs_keys = operators
        .iter()
        .any(|operator| operator.name == "versioned")
        && operators
            .iter()
            .any(|operator| operator.name == "join_table" && operator.variant != 0);
    let mut time = 0;

    let mut record = || {
        time += [0, 0, 1, 1, 2, 3, 5 - time % 5, 10 - time % 10, 1, 25][random.below(10) as usize];
        let timestamp = if random.one_in(4) {
            (time - random.below(20) as i64).max(0)
        } else {
            time
        };
        let key = (!random.one_in(12) || needs_keys)
            .then(|| operators::KEYS[random.below(3) as usize].to_owned());
        let value = (!random.one_in(7)).then(|| {
            random.below(50).to_string().repeat(if random.one_in(10) {
                1 + random.below(40) as usize
            } else {
                1
            })
        });

        (
            sources[random.below(sources.len() as u64) as usize],
            key,
            value,
            timestamp,
            random.one_in(4),
        )
    };

    let records = (0..50).map(|_| record()).collect();
    Case {
        seed,
        operators,
        records,
        written: Vec::new(),
    }
}

fn draw_operators(random: &mut Random, versioned: bool) -> Vec<Operator> {
    let mut drawn: Vec<(Operator, OutputKind)> = Vec::new();
    let draw = |random: &mut Random, name: &str, inputs| {
        let [size, step, grace] = [
            1 + random.below(12),
            random.below(12),
            random.below(3) * random.below(6),
        ];

        Operator {
            name: name.to_owned(),
            inputs,
            variant: random.below(3),
            flag: random.one_in(2),
            size,
            step,
            grace,
        }
    };

    for _ in 0..1 + random.below(6) {
        let has_windows = drawn.iter().any(|(_, kind)| *kind == Windows);
        let choices: Vec<_> = OPERATORS
            .iter()
            .filter(|(_, needs, _)| {
                (has_windows || needs[0] != Windows) && (!versioned || needs.contains(&Table))
            })
            .collect();
        let (name, needs, gives) = *choices[random.below(choices.len() as u64) as usize];
        let mut inputs = Vec::new();

        for need in needs {
            let fitting: Vec<_> = (0..drawn.len())
                .filter(|at| drawn[*at].1 == *need && (!inputs.contains(at) || random.one_in(4)))
                .collect();
            if fitting.is_empty() || *need != Windows && random.one_in(6) {
                let source = match need {
                    Table if versioned && !random.one_in(4) => "versioned",
                    Table => "table",
                    Global => "global",
                    _ => "stream",
                };
                inputs.push(drawn.len());
                drawn.push((draw(random, source, Vec::new()), *need));
            } else {
                inputs.push(
                    fitting[if random.one_in(2) {
                        fitting.len() - 1
                    } else {
                        random.below(fitting.len() as u64) as usize
                    }],
                );
            }
        }

        let mut operator = draw(random, name, inputs);

        // Only a join with a versioned table can have a grace period.
        operator.flag &= name != "join_table" || drawn[operator.inputs[1]].0.name == "versioned";
        drawn.push((operator, gives));
    }

    drawn.into_iter().map(|(operator, _)| operator).collect()
}
