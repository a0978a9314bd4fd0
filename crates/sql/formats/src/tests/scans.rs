//! Tests that the JSON scanner and transcoder agree with the tree parser and the row writer.

use ottla_wire::common::random::Random;

use super::*;
use crate::RowBuffer;
use crate::json::Json;
use crate::layout::Input;

const TYPES: &str = "STRING|STRING|INT|BIGINT|BOOLEAN|TIMESTAMP|DOUBLE|DATE|TIME|BYTES|DECIMAL(5,2)|ARRAY<INT>|MAP<STRING,STRING>|STRUCT<A INT>";
const NAMES: &str =
    "A|a|B|b|SS|I|Id|ID|SIX_CH|SEVEN_7|A_NAME_OF_THREE_WORDS|a_name_of_three_words|@|{|É|_";
/// Near misses of `NAMES`: other spellings, or names that differ only in the ASCII case bit.
const ODD_NAMES: &str =
    r#"ß|ı|é|\u0041|\u0061|`|[|\u007f||six_cH|seven_7|SEVEN_8|A_NAME_OF_THREE_WORDZ|A\"|a\\|other"#;
const NUMBERS: &str = "0|7|-7|42|-0|007|-01|2147483647|2147483648|-2147483648|-2147483649|999999999999999999|9223372036854775807|\
    -9223372036854775808|9223372036854775808|123456789012345678901234567890|1.0|1.5|1e2|1E2|-1e-2|1e999";
const TEXTS: &str = r#"""|"x"|"12"|"AQ=="|"seven77"|"eight888"|"a text that is longer than two words"|"é"|"😀"|"a text and then a 😀"|
    "\n"|"\u0041"|"\/"|"\ud83d"|"a text with \" in its middle"|"ends in \\"|"}"|"/ ~!#[]""#;
const OTHER_JSON_VALUES: &str =
    r#"null|true|false|[]|[1, 2]|["x"]|{}|{"a":1}|{"A":"1","b":null}|{"k":"v","k":"w"}"#;
const MALFORMED_JSON: &str = "|-|1.|1e|+1|12x|nul|nullx|truefalse|NaN|-Infinity|\"open|\"a\tb\"|\"a \
                              long text with a\ttab\"|\"\\x\"|[1|[1,]|{\"a\"}|'a'";

fn pick(random: &mut Random, list: &'static str) -> &'static str {
    let all: Vec<_> = list.split('|').map(str::trim_start).collect();
    all[random.below(all.len() as u64) as usize]
}

fn any_columns(random: &mut Random) -> Vec<Column> {
    let mut names: Vec<_> = (0..=random.below(5)).map(|_| pick(random, NAMES)).collect();
    names.sort_unstable();
    names.dedup();
    random.shuffle(&mut names);
    columns(
        &names
            .iter()
            .map(|name| format!("`{name}` {}", pick(random, TYPES)))
            .collect::<Vec<_>>()
            .join(", "),
    )
}

fn any_value(random: &mut Random, column: &Column) -> String {
    let fitting = match column.sql_type.base_name() {
        "STRING" | "BYTES" => TEXTS,
        "BOOLEAN" | "ARRAY" | "MAP" | "STRUCT" => OTHER_JSON_VALUES,
        _ => NUMBERS,
    };
    match random.below(40) {
        0 => pick(random, MALFORMED_JSON).to_owned(),
        1 => pick(random, NUMBERS).to_owned(),
        2 => pick(random, TEXTS).to_owned(),
        3 | 4 => pick(random, OTHER_JSON_VALUES).to_owned(),
        _ => pick(random, fitting).to_owned(),
    }
}

fn any_record(random: &mut Random, columns: &[Column]) -> Vec<u8> {
    let mut members = Vec::new();
    for column in columns {
        let names = match random.below(12) {
            0 => Vec::new(),
            1 => vec![pick(random, NAMES).to_owned(), column.name.to_string()],
            2 => vec![column.name.to_string(), pick(random, ODD_NAMES).to_owned()],
            3 => vec![pick(random, ODD_NAMES).to_owned()],
            4 | 5 => vec![column.name.to_lowercase()],
            _ => vec![column.name.to_string()],
        };

        for name in names {
            let [a, b, c, d] = [(); 4].map(|()| {
                if random.one_in(5) {
                    [" ", "\t\r\n"][random.below(2) as usize]
                } else {
                    ""
                }
            });
            members.push(format!(
                "{a}\"{name}\"{b}:{c}{}{d}",
                any_value(random, column)
            ));
        }
    }

    if random.one_in(4) {
        random.shuffle(&mut members);
    }

    let mut record = format!("{{{}}}", members.join(",")).into_bytes();
    let at = random.below(record.len() as u64) as usize;
    match random.below(30) {
        0 => record.truncate(at),
        1 => record[at] = random.next_u64() as u8,
        2 => record[at] ^= 0x20,
        3 => record.insert(at, b",:\" \0"[random.below(5) as usize]),
        4 => record.extend(b" trailing {"),
        5 => record.extend(b"\0\0\x01\x8f\xff"),
        6 => record = [b" \n", &record[..]].concat(),
        7 => record = ["\u{feff}".as_bytes(), &record].concat(),
        _ => {}
    }

    record
}

fn json(columns: &[Column]) -> Json {
    Json::new(&FormatSpec::new(Format::Json), columns)
}

fn input<'a>(bytes: &'a [u8], used: &'a [bool]) -> Input<'a> {
    Input {
        topic: "t",
        bytes,
        used,
    }
}

#[test]
#[ignore = "slow"]
fn scanner_agrees_with_tree_parser() {
    let mut scanned = 0;
    let mut refused = 0;
    for seed in 0..2_000 {
        let random = &mut Random::new(seed);
        let columns = any_columns(random);
        let json = json(&columns);
        let used = Vec::from_iter(columns.iter().map(|_| random.one_in(2)));
        for _ in 0..20 {
            let record = any_record(random, &columns);
            let of_tree = json
                .read_tree(input(&record, &used))
                .map_err(|error| error.message);
            refused += usize::from(of_tree.is_err());
            if let Some(row) = json.scan(input(&record, &used)) {
                assert_eq!(Ok(row), of_tree, "seed {seed}: {}", record.escape_ascii());
                scanned += 1;
            }
        }
    }

    assert!(
        scanned > 8_000 && refused > 8_000,
        "{scanned} were scanned and {refused} refused"
    );
}

#[test]
#[ignore = "slow"]
fn transcoder_agrees_with_row_writer() {
    let mut draft = RowBuffer::default();
    let mut transcribed = 0;
    let serde = |columns: &[Column]| {
        Serde::new(&FormatSpec::new(Format::Json), Part::Value, columns, None).unwrap()
    };

    for seed in 0..2_000 {
        let random = &mut Random::new(seed);
        let from = any_columns(random);
        let looked_at = Vec::from_iter(from.iter().map(|_| random.one_in(3)));
        let places =
            Vec::from_iter((0..=random.below(4)).map(|_| random.below(from.len() as u64) as usize));
        let to =
            Vec::from_iter((0..).zip(&places).map(|(at, place)| {
                Column::value(format!("\"{at}😀"), from[*place].sql_type.clone())
            }));
        let copies = Vec::from_iter(
            places
                .iter()
                .map(|place| (!looked_at[*place] || random.one_in(2)).then_some(*place)),
        );
        let reader = json(&from);

        let writer = serde(&to);
        let Some(transcript) = serde(&from).transcript(&writer, &copies, &looked_at) else {
            continue;
        };

        for _ in 0..20 {
            let record = any_record(random, &from);
            let mut out = Vec::new();
            if !transcript.read(&record, &mut draft) {
                continue;
            }

            let computed = places
                .iter()
                .zip(&copies)
                .filter(|(_, copy)| copy.is_none());
            draft
                .computed
                .extend(computed.map(|(place, _)| draft.row[*place].clone()));
            assert!(transcript.write(&record, &draft, &mut out));

            let row = reader.read_tree(input(&record, &[])).unwrap();
            let expected = serialize_row(
                &writer,
                &Vec::from_iter(places.iter().map(|place| row[*place].clone())),
            );
            assert_eq!(
                String::from_utf8(out),
                String::from_utf8(expected),
                "seed {seed}: {}",
                record.escape_ascii()
            );
            transcribed += 1;
        }
    }

    assert!(transcribed > 8_000, "only {transcribed} were transcribed");
}

#[test]
fn scanner_has_the_tree_parsers_depth_limit() {
    let json = json(&columns("a STRING"));
    for name in ["A", "unknown"] {
        for (levels, is_taken) in [(199, true), (200, false)] {
            let record = format!(
                "{{\"{name}\":{}{}}}",
                "[".repeat(levels),
                "]".repeat(levels)
            );
            let input = input(record.as_bytes(), &[false]);
            assert_eq!(
                [json.scan(input).is_some(), json.read_tree(input).is_ok()],
                [is_taken; 2],
                "{name}, {levels}"
            );
        }
    }
}

#[test]
fn a_wide_record_is_scanned_in_order_and_no_repeated_member_is_missed() {
    let json = json(&columns(
        &Vec::from_iter((0..300).map(|at| format!("c{at} INT"))).join(", "),
    ));
    let members = Vec::from_iter((0..300).map(|at| format!("\"c{at}\":{at}"))).join(",");
    let scan = |more: &str| json.scan(input(format!("{{{members}{more}}}").as_bytes(), &[]));
    assert_eq!(scan(""), Some((0..300).map(Value::Integer).collect()));
    assert!((0..300).all(|at| scan(&format!(",\"C{at}\":null")).is_none()));
}
