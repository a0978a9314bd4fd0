//! Builds a case's topology. streams/StreamsOracle.java has the same operators and closures.

use std::collections::HashMap;

use ottla_streams_core::prelude::*;
use serde::{Deserialize, Serialize};

pub(crate) const KEYS: [&str; 3] = ["a", "ab", "c"];

/// One generated operator. Operator N writes to topic `out-N`; a source reads `in-N`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Operator {
    pub name: String,
    pub inputs: Vec<usize>,
    /// From 0 to 2: inner, left or outer; count, reduce or fold.
    pub variant: u64,
    pub flag: bool,
    pub size: u64,
    pub step: u64,
    pub grace: u64,
}

type Text = Option<String>;

fn number(text: Option<&String>) -> i64 {
    text.map_or(0, |text| {
        text.bytes()
            .fold(1, |sum, byte| (sum * 31 + i64::from(byte)) % 997)
    })
}

/// Combines two values into a short, order-sensitive string.
fn combine_values(a: Option<&String>, b: Option<&String>) -> String {
    ((number(a) * 31 + number(b) * 7) % 1000).to_string()
}

fn key_of(value: Option<&String>) -> Text {
    KEYS.get(number(value) as usize % 7 / 2)
        .map(|key| (*key).to_owned())
}

fn filter_predicate(value: Option<&String>) -> bool {
    number(value) % 3 != 0
}

fn map_value(value: Option<&String>) -> Text {
    (number(value) % 5 != 1).then(|| combine_values(value, None))
}

fn add(sum: &mut String, value: &Text) {
    *sum = combine_values(Some(sum), value.as_ref());
}

fn add_up(sum: &mut Text, value: &Text) {
    *sum = Some(combine_values(sum.as_ref(), value.as_ref()));
}

fn inner_joiner(a: &Text, b: &Text) -> Text {
    Some(combine_values(a.as_ref(), b.as_ref()))
}

fn outer_joiner(a: Option<&Text>, b: Option<&Text>) -> Text {
    Some(combine_values(
        a.and_then(Option::as_ref),
        b.and_then(Option::as_ref),
    ))
}

fn text<K: ottla_streams_core::Data, V: ottla_streams_core::Data + ToString>(
    table: &Table<K, V>,
) -> Table<K, Text> {
    table.map(|value| Some(value.to_string()))
}

fn finished<V: ottla_streams_core::Data>(
    table: ottla_streams_core::WindowedTable<Text, V>,
    when_closed: bool,
) -> Table<Windowed<Text>, V> {
    if when_closed {
        table.when_closed()
    } else {
        (*table).clone()
    }
}

fn regroup(
    groups: &ottla_streams_core::GroupedTable<Text, Text>,
    name: &str,
    variant: u64,
) -> Table<Text, Text> {
    if variant == 0 {
        return text(&groups.count(name));
    }
    let subtract = |sum: &mut Text, value: &Text| *sum = inner_joiner(value, sum);
    groups.fold(name, Some("0".to_owned()), add_up, subtract)
}

pub(crate) fn build(app: &Topology, operators: &[Operator]) {
    let mut streams: HashMap<usize, Stream<Text, Text>> = HashMap::new();
    let mut tables: HashMap<usize, Table<Text, Text>> = HashMap::new();
    let mut windows: HashMap<usize, Table<Windowed<Text>, Text>> = HashMap::new();
    let mut globals = HashMap::new();
    for (at, operator) in operators.iter().enumerate() {
        let Operator {
            variant,
            flag,
            size,
            step,
            grace,
            ..
        } = *operator;

        let name = &*format!("op{at}");
        let held = &format!("held{at}");
        let grace = grace.millis();
        let source = Topic::<Text, Text>::named(format!("in-{at}"));
        let stream = |input: usize| &streams[&operator.inputs[input]];
        let table = |input: usize| &tables[&operator.inputs[input]];
        let windowed = || &windows[&operator.inputs[0]];
        let mut new_stream = None;
        let mut new_table = None;
        let mut new_windows = None;

        match &*operator.name {
            "stream" => new_stream = Some(app.stream(source)),
            "table" => {
                new_table = Some(if flag {
                    app.table_in(source, name)
                } else {
                    app.table(source)
                })
            }
            "versioned" => {
                new_table =
                    Some(app.table_in(source, Store::named(name).versioned((size + 10).millis())))
            }
            "global" => drop(globals.insert(at, app.global_table(source, name))),
            "filter" => {
                new_stream = Some(stream(0).filter(|value| filter_predicate(value.as_ref())))
            }
            "map" => new_stream = Some(stream(0).map(|value| map_value(value.as_ref()))),
            "flat_map" => {
                new_stream = Some(stream(0).flat_map(|value| {
                    [map_value(value.as_ref()), value.clone()]
                        .into_iter()
                        .take(number(value.as_ref()) as usize % 3)
                }));
            }
            "key_by" => new_stream = Some(stream(0).key_by(|value| key_of(value.as_ref()))),
            "merge" => new_stream = Some(stream(0).merge(stream(1))),
            "repartition" => new_stream = Some(stream(0).repartition(name)),
            "process" => new_stream = Some(process(app, stream(0), name, flag.then_some(size))),
            "to_table" => new_table = Some(stream(0).to_table(name)),
            "aggregate" => {
                let groups = stream(0).group_by_key();
                new_table = Some(match variant {
                    0 => text(&groups.count(name)),
                    1 => groups.reduce(name, add_up),
                    _ => groups.fold(name, Some("0".to_owned()), add_up),
                });
            }
            "cogroup" => {
                let groups = stream(0)
                    .group_by_key()
                    .cogroup(name, &stream(1).group_by_key());
                new_table =
                    Some(
                        groups.fold(name, Some("0".to_owned()), |sum, value| match value {
                            Either::Left(value) => add_up(sum, value),
                            Either::Right(value) => *sum = inner_joiner(value, sum),
                        }),
                    );
            }
            "hopping" | "sliding" => {
                let hopping = Hopping::of(
                    size.millis(),
                    if step == 0 { size } else { step.min(size) }.millis(),
                );
                let kind = if operator.name == "sliding" {
                    Sliding::of(size.millis())
                } else {
                    hopping
                };
                let groups = stream(0).group_by_key().window(kind.grace(grace));
                new_windows = Some(match variant {
                    0 => text(&finished(groups.count(name), flag)),
                    1 => finished(groups.reduce(name, add_up), flag),
                    _ => text(&finished(groups.fold(name, "0".to_owned(), add), flag)),
                });
            }
            "sessions" => {
                let groups = stream(0)
                    .group_by_key()
                    .sessions(Sessions::with_gap(size.millis()).grace(grace));
                new_windows = Some(match variant {
                    0 => text(&finished(groups.count(name), flag)),
                    1 => finished(groups.reduce(name, add_up), flag),
                    _ => text(&finished(
                        groups.fold(name, "0".to_owned(), add, |sum, other| {
                            add(sum, &Some(other))
                        }),
                        flag,
                    )),
                });
            }
            "join_table" => {
                let input = if flag {
                    stream(0).in_order(name, grace)
                } else {
                    stream(0).clone()
                };
                new_stream = Some(if variant == 0 {
                    input.join(name, table(1), inner_joiner)
                } else {
                    input.left_join(name, table(1), |a, b| outer_joiner(Some(a), b))
                });
            }
            "join_global" => {
                let global = &globals[&operator.inputs[1]];
                let key = |_: &Text, value: &Text| Some(key_of(value.as_ref()));
                new_stream = Some(match variant {
                    0 => stream(0).join_global(global, key, inner_joiner),
                    _ => stream(0).left_join_global(global, key, |a, b| outer_joiner(Some(a), b)),
                });
            }
            "join_within" => {
                let within = Within::between(size.millis(), step.millis()).grace(grace);
                let within = if flag && size % 2 == 0 {
                    within.eager()
                } else {
                    within
                };
                new_stream = Some(match variant {
                    0 => stream(0).join_within(name, stream(1), within, inner_joiner),
                    1 => stream(0)
                        .left_join_within(name, stream(1), within, |a, b| outer_joiner(Some(a), b)),
                    _ => stream(0).outer_join_within(name, stream(1), within, outer_joiner),
                });
            }
            "changes" => new_stream = Some(table(0).changes().map(Option::flatten)),
            "filter_table" => {
                new_table = Some(table(0).filter(|value| filter_predicate(value.as_ref())))
            }
            "map_table" => new_table = Some(table(0).map(|value| map_value(value.as_ref()))),
            "materialize" => new_table = Some(table(0).materialize(name)),
            "regroup" => {
                new_table = Some(regroup(
                    &table(0).group_by(|value| key_of(value.as_ref())),
                    name,
                    variant,
                ))
            }
            "suppress" => {
                let buffer = match variant {
                    0 => Buffer::unbounded(),
                    1 => Buffer::unbounded().max_records(1).emit_early_when_full(),
                    _ => Buffer::unbounded()
                        .max_bytes(60 + step * 4)
                        .emit_early_when_full(),
                };
                new_table = Some(table(0).suppress(held, (size - 1).millis(), buffer));
            }
            "join_tables" => {
                new_table = Some(match variant {
                    0 => table(0).join(name, table(1), inner_joiner),
                    1 => table(0).left_join(name, table(1), |a, b| outer_joiner(Some(a), b)),
                    _ => table(0).outer_join(name, table(1), outer_joiner),
                });
            }
            "join_by" => {
                let key = |value: &Text| Some(key_of(value.as_ref()));
                let joined = match variant {
                    0 => table(0).join_by(name, table(1), key, inner_joiner),
                    _ => {
                        table(0).left_join_by(name, table(1), key, |a, b| outer_joiner(Some(a), b))
                    }
                };
                new_table = Some(joined.materialize(name));
            }
            "window_changes" => {
                new_stream = Some(
                    windowed()
                        .changes()
                        .map(Option::flatten)
                        .key_by_with_key(|window, _| window.key),
                )
            }
            "filter_windows" => {
                new_windows = Some(windowed().filter(|value| filter_predicate(value.as_ref())))
            }
            "suppress_windows" => {
                new_windows = Some(windowed().suppress_until_closed(held, Buffer::unbounded()))
            }
            "regroup_windows" => {
                new_table = Some(regroup(
                    &windowed().group_by_with_key(|window, _| window.key.clone()),
                    name,
                    variant,
                ))
            }
            other => panic!("unknown operator {other}"),
        }

        let out = format!("out-{at}");
        streams.extend(
            new_stream
                .inspect(|stream| stream.to(Topic::named(&out)))
                .map(|stream| (at, stream)),
        );
        tables.extend(
            new_table
                .inspect(|table| table.to(Topic::named(&out)))
                .map(|table| (at, table)),
        );
        windows.extend(
            new_windows
                .inspect(|table| table.to(Topic::named(&out)))
                .map(|table| (at, table)),
        );
    }
}

/// Combines each value with its key's previous one. The timer emits and clears the store.
fn process(
    app: &Topology,
    input: &Stream<Text, Text>,
    name: &str,
    interval: Option<u64>,
) -> Stream<Text, Text> {
    let processed = input.assume_partitioned().process(
        name,
        &app.store::<Text, Text>(name),
        |cx, store, key, value| {
            if key.is_some() {
                let last = store.get(cx, &key)?;
                store.put(cx, &key, &value)?;
                cx.forward_at(
                    key,
                    outer_joiner(last.as_ref(), Some(&value)),
                    cx.record().timestamp() + number(value.as_ref()) % 3,
                );
            }
            Ok(())
        },
    );
    let Some(interval) = interval else {
        return processed.clone();
    };

    let timed = processed.every(interval.millis(), |cx, store, _| {
        store.scan(cx, .., |cx, key, value| {
            store.delete(cx, &key)?;
            cx.forward(key, value);
            Ok(true)
        })
    });
    timed.clone()
}
