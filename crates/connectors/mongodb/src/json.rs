//! Writes documents as JSON, in the forms of MongoDB's connector and of Debezium.
//!
//! Source: `JsonWriterSettings`, `StrictCharacterStreamJsonWriter`, `JsonSerialization`.
//!
//! Differs: Java's strict form has a bare `NaN` or `Infinity`, which is not JSON.

use std::fmt::Write;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use mongodb::bson::{Bson, Document};
use ottla_wire::common::java::number::double;
use regex::Regex;

use crate::documents::is_wrapper;

/// The characters that Java's driver writes as escapes, besides quotation marks and backslashes.
static UNPRINTABLE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"[\p{C}\p{M}\p{Lm}\p{Zl}\p{Zp}\x{10000}-\x{10FFFF}]")
        .expect("the expression is valid")
});

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    /// The older form of Extended JSON.
    Strict,
    /// Canonical Extended JSON, which preserves every type.
    Canonical,
    Relaxed,
    /// Plain JSON.
    Simplified,
}

/// The whitespace after a comma.
#[derive(Clone, Copy, PartialEq)]
enum Layout {
    Spaced,
    Compact,
    Indented,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Formatter {
    mode: Mode,
    layout: Layout,
    /// False for MongoDB's source, whose record keys must stay identical across releases.
    escapes_as_java: bool,
}

/// Formatted JSON, and whether a subdocument in it looks like an Extended JSON type wrapper.
pub(crate) struct FormattedJson {
    pub(crate) text: String,
    pub(crate) is_ambiguous: bool,
}

impl Formatter {
    pub(crate) const DEFAULT: Formatter = Formatter {
        mode: Mode::Strict,
        layout: Layout::Spaced,
        escapes_as_java: false,
    };
    pub(crate) const EXTENDED: Formatter = Formatter {
        mode: Mode::Canonical,
        ..Formatter::DEFAULT
    };
    pub(crate) const SIMPLIFIED: Formatter = Formatter {
        mode: Mode::Simplified,
        ..Formatter::DEFAULT
    };
    pub(crate) const DEBEZIUM: Formatter = Formatter {
        mode: Mode::Strict,
        layout: Layout::Compact,
        escapes_as_java: true,
    };
    pub(crate) const DEBEZIUM_KEY: Formatter = Formatter {
        mode: Mode::Relaxed,
        ..Formatter::DEBEZIUM
    };
    pub(crate) const DEBEZIUM_UPDATE: Formatter = Formatter {
        layout: Layout::Spaced,
        ..Formatter::DEBEZIUM_KEY
    };
    pub(crate) const DEBEZIUM_PAYLOAD: Formatter = Formatter {
        mode: Mode::Canonical,
        layout: Layout::Indented,
        escapes_as_java: true,
    };

    pub(crate) fn from_class(name: &str) -> Option<Formatter> {
        let all = [
            ("DefaultJson", Formatter::DEFAULT),
            ("ExtendedJson", Formatter::EXTENDED),
            ("SimplifiedJson", Formatter::SIMPLIFIED),
        ];
        all.into_iter()
            .find(|formatter| formatter.0 == name)
            .map(|formatter| formatter.1)
    }

    pub(crate) fn write(self, document: &Document) -> FormattedJson {
        let mut writer = Writer::new(self);
        writer.document(document);
        FormattedJson {
            text: writer.out,
            is_ambiguous: writer.is_ambiguous && self.mode != Mode::Simplified,
        }
    }

    pub(crate) fn text(self, document: &Document) -> String {
        self.write(document).text
    }

    pub(crate) fn value_text(self, value: &Bson) -> String {
        let mut writer = Writer::new(self);
        writer.value(value);
        writer.out
    }
}

struct Writer {
    form: Formatter,
    out: String,
    depth: usize,
    /// Whether the innermost object or array has no member yet.
    is_empty: bool,
    is_ambiguous: bool,
}

impl Writer {
    fn new(form: Formatter) -> Writer {
        Writer {
            form,
            out: String::new(),
            depth: 0,
            is_empty: true,
            is_ambiguous: false,
        }
    }

    fn nested(&mut self, [open, close]: [char; 2], members: impl FnOnce(&mut Writer)) {
        self.out.push(open);
        self.depth += 1;
        self.is_empty = true;
        members(self);
        self.depth -= 1;
        if !self.is_empty {
            self.indent();
        }
        self.is_empty = false;
        self.out.push(close);
    }

    fn object(&mut self, members: impl FnOnce(&mut Writer)) {
        self.nested(['{', '}'], members);
    }

    fn indent(&mut self) {
        if self.form.layout == Layout::Indented {
            self.out.push('\n');
            self.out.extend(std::iter::repeat_n("  ", self.depth));
        }
    }

    fn item(&mut self) -> &mut Writer {
        if !std::mem::take(&mut self.is_empty) {
            self.out += if self.form.layout == Layout::Spaced {
                ", "
            } else {
                ","
            };
        }
        self.indent();
        self
    }

    fn name(&mut self, name: &str) -> &mut Writer {
        self.item().string(name);
        self.out += ": ";
        self
    }

    fn raw(&mut self, text: impl std::fmt::Display) {
        let _ = write!(self.out, "{text}");
    }

    fn string(&mut self, text: &str) {
        let is_plain = |byte: u8| (b' '..=b'~').contains(&byte) && byte != b'"' && byte != b'\\';
        if text.bytes().all(is_plain) {
            self.out.extend(["\"", text, "\""]);
            return;
        }
        let quoted = serde_json::Value::from(text).to_string();
        let mut done = 0;
        if self.form.escapes_as_java {
            for found in UNPRINTABLE.find_iter(&quoted) {
                self.out += &quoted[done..found.start()];
                found
                    .as_str()
                    .encode_utf16()
                    .for_each(|unit| self.raw(format_args!("\\u{unit:04x}")));
                done = found.end();
            }
        }
        self.out += &quoted[done..];
    }

    fn strings(&mut self, members: &[(&str, &str)]) {
        self.object(|out| {
            members
                .iter()
                .for_each(|(name, text)| out.name(name).string(text))
        });
    }

    /// Writes a string inside the type wrapper `name`, or bare in simplified JSON.
    fn write_typed_string(&mut self, name: &str, text: &str) {
        if self.form.mode == Mode::Simplified {
            self.string(text)
        } else {
            self.strings(&[(name, text)])
        }
    }

    fn document(&mut self, document: &Document) {
        self.is_ambiguous |= is_wrapper(document.keys().map(String::as_str));
        self.object(|out| {
            document
                .iter()
                .for_each(|(name, value)| out.name(name).value(value))
        });
    }

    fn value(&mut self, value: &Bson) {
        use Mode::{Canonical, Relaxed, Simplified, Strict};

        match (value, self.form.mode) {
            (Bson::Document(document), _) => self.document(document),
            (Bson::Array(items), _) => self.nested(['[', ']'], |out| {
                items.iter().for_each(|item| out.item().value(item))
            }),
            (Bson::Null, _) => self.raw("null"),
            (Bson::Boolean(value), _) => self.raw(value),
            (Bson::String(text), _) => self.string(text),
            (Bson::Int32(number), Canonical) => {
                self.write_typed_string("$numberInt", &number.to_string())
            }
            (Bson::Int32(number), _) => self.raw(number),
            (Bson::Int64(number), Relaxed | Simplified) => self.raw(number),
            (Bson::Int64(number), _) => self.write_typed_string("$numberLong", &number.to_string()),
            (Bson::Double(number), Strict | Relaxed | Simplified) if number.is_finite() => {
                self.raw(double(*number))
            }
            (Bson::Double(number), _) => self.strings(&[("$numberDouble", &double(*number))]),
            (Bson::Decimal128(number), _) => {
                self.write_typed_string("$numberDecimal", &number.to_string())
            }
            (Bson::ObjectId(id), _) => self.write_typed_string("$oid", &id.to_hex()),
            (Bson::Symbol(text), _) => self.write_typed_string("$symbol", text),
            (Bson::DateTime(moment), _) => self.date(moment.timestamp_millis()),
            (Bson::Binary(binary), _) => self.binary(
                &STANDARD.encode(&binary.bytes),
                &format!("{:02X}", u8::from(binary.subtype)),
            ),
            (Bson::Timestamp(time), _) => self.object(|out| {
                out.name("$timestamp").object(|out| {
                    out.name("t").raw(time.time);
                    out.name("i").raw(time.increment);
                });
            }),
            (Bson::RegularExpression(regex), _) => {
                self.regex(regex.pattern.as_str(), regex.options.as_str())
            }
            (Bson::JavaScriptCode(code), _) => self.strings(&[("$code", code)]),
            (Bson::JavaScriptCodeWithScope(code), _) => self.object(|out| {
                out.name("$code").string(&code.code);
                out.name("$scope").document(&code.scope);
            }),
            (Bson::Undefined, _) => self.object(|out| out.name("$undefined").raw(true)),
            (Bson::MinKey, _) => self.object(|out| out.name("$minKey").raw(1)),
            (Bson::MaxKey, _) => self.object(|out| out.name("$maxKey").raw(1)),
            (Bson::DbPointer(_), _) => self.pointer(value),
        }
    }

    fn date(&mut self, millis: i64) {
        // jiff's `Timestamp` ends before 9999-12-31, which many documents use to mean "never".
        let utc = || {
            jiff::civil::date(1970, 1, 1)
                .at(0, 0, 0, 0)
                .checked_add(jiff::SignedDuration::from_millis(millis))
        };
        match self.form.mode {
            Mode::Simplified | Mode::Relaxed => match (utc(), self.form.mode) {
                (Ok(utc), mode) if mode == Mode::Simplified || millis >= 0 => {
                    self.write_typed_string("$date", &format!("{utc}Z"))
                }
                (_, Mode::Simplified) => self.object(|out| out.name("$date").raw(millis)),
                _ => self.canonical_date(millis),
            },
            Mode::Canonical => self.canonical_date(millis),
            Mode::Strict => self.object(|out| out.name("$date").raw(millis)),
        }
    }

    fn canonical_date(&mut self, millis: i64) {
        self.object(|out| {
            out.name("$date")
                .strings(&[("$numberLong", &millis.to_string())])
        });
    }

    fn binary(&mut self, base64: &str, subtype: &str) {
        match self.form.mode {
            Mode::Simplified => self.string(base64),
            Mode::Strict => self.strings(&[("$binary", base64), ("$type", subtype)]),
            _ => self.object(|out| {
                out.name("$binary")
                    .strings(&[("base64", base64), ("subType", subtype)])
            }),
        }
    }

    fn regex(&mut self, pattern: &str, options: &str) {
        match self.form.mode {
            Mode::Strict => self.strings(&[("$regex", pattern), ("$options", options)]),
            _ => self.object(|out| {
                out.name("$regularExpression")
                    .strings(&[("pattern", pattern), ("options", options)])
            }),
        }
    }

    fn pointer(&mut self, pointer: &Bson) {
        // The driver exposes a `DBPointer`'s fields only through serde.
        let json = serde_json::to_value(pointer).unwrap_or_default();
        let parts = |out: &mut Writer| {
            out.name("$ref")
                .string(json["$dbPointer"]["$ref"].as_str().unwrap_or_default());
            out.name("$id").strings(&[(
                "$oid",
                json["$dbPointer"]["$id"]["$oid"]
                    .as_str()
                    .unwrap_or_default(),
            )]);
        };
        if self.form.escapes_as_java && self.form.mode != Mode::Canonical {
            self.object(parts);
        } else {
            self.object(|out| out.name("$dbPointer").object(parts));
        }
    }
}

#[cfg(test)]
mod tests {
    use mongodb::bson::spec::BinarySubtype;
    use mongodb::bson::{Binary, DateTime, JavaScriptCodeWithScope, Timestamp, doc};
    use proptest::prelude::*;

    use super::*;
    use crate::documents::parse;

    #[test]
    fn the_sink_reads_what_the_source_writes() {
        let strict = concat!(
            r#"{"_id": {"$oid": "5f15aab12435743f9bd126a4"}, "i": 1, "l": {"$numberLong": "2"}, "d": 1.5, "m": {"$numberDecimal": "1.10"}, "#,
            r#""t": {"$date": -1}, "b": {"$binary": "AP8=", "$type": "00"}, "r": {"$regex": "a", "$options": "i"}, "#,
            r#""a": [null, "\"", {"$timestamp": {"t": 1, "i": 2}}, {"$numberDouble": "Infinity"}]}"#
        );
        let Ok(Bson::Document(document)) = parse(strict) else {
            panic!("{:?}", parse(strict))
        };
        assert_eq!(Formatter::DEFAULT.text(&document), strict);
        assert_eq!(
            parse(&Formatter::EXTENDED.text(&document)),
            Ok(document.clone().into())
        );
        let plain = r#"{"_id": "5f15aab12435743f9bd126a4", "i": 1, "l": 2, "d": 1.5, "m": "1.10", "t": "1969-12-31T23:59:59.999Z", "b": "AP8=", "#;
        assert!(Formatter::SIMPLIFIED.text(&document).starts_with(plain));
    }

    #[test]
    fn the_last_day_of_9999_is_a_date_like_any_other() {
        let Ok(Bson::Document(document)) = parse(r#"{"t": {"$date": "9999-12-31T23:59:59.999Z"}}"#)
        else {
            panic!("it is refused")
        };
        assert_eq!(
            Formatter::DEFAULT.text(&document),
            r#"{"t": {"$date": 253402300799999}}"#
        );
        assert_eq!(
            Formatter::SIMPLIFIED.text(&document),
            r#"{"t": "9999-12-31T23:59:59.999Z"}"#
        );
    }

    #[test]
    fn formats_documents_keys_updates_and_payloads_like_debezium() {
        let uuid = Binary {
            subtype: BinarySubtype::Uuid,
            bytes: vec![1],
        };
        let document = doc! {"l": 2_i64, "t": DateTime::from_millis(1500), "a": [uuid, {}], "s": "ä\u{301}😀\u{7f}\n"};
        let text = r#""ä\u0301\ud83d\ude00\u007f\n""#;
        let strict = r#"{"l": {"$numberLong": "2"},"t": {"$date": 1500},"a": [{"$binary": "AQ==","$type": "04"},{}],"s": "#;
        assert_eq!(
            Formatter::DEBEZIUM.text(&document),
            format!("{strict}{text}}}")
        );

        let relaxed = r#"{"l": 2,"t": {"$date": "1970-01-01T00:00:01.5Z"},"a": [{"$binary": {"base64": "AQ==","subType": "04"}},{}],"s": "#;
        assert_eq!(
            Formatter::DEBEZIUM_KEY.text(&document),
            format!("{relaxed}{text}}}")
        );
        assert_eq!(
            Formatter::DEBEZIUM_UPDATE.text(&doc! {"a.b": [1, 2], "c": 1e10}),
            r#"{"a.b": [1, 2], "c": 1.0E10}"#
        );

        let indented =
            "{\n  \"a\": [\n    {\n      \"$numberInt\": \"1\"\n    }\n  ],\n  \"b\": {}\n}";
        assert_eq!(
            Formatter::DEBEZIUM_PAYLOAD.text(&doc! {"a": [1], "b": {}}),
            indented
        );
    }

    #[test]
    fn a_subdocument_that_looks_like_a_value_is_ambiguous() {
        let is_ambiguous = |document: Document| Formatter::DEFAULT.write(&document).is_ambiguous;
        assert!(is_ambiguous(
            doc! {"query": {"$regex": "a", "$options": "i"}}
        ));
        assert!(!is_ambiguous(
            doc! {"at": DateTime::from_millis(1), "link": {"$ref": "a", "$id": 1}}
        ));
    }

    fn values() -> impl Strategy<Value = Bson> {
        let pointer = parse(
            r#"{"$dbPointer": {"$ref": "a.b", "$id": {"$oid": "5f15aab12435743f9bd126a4"}}}"#,
        )
        .unwrap();
        assert!(matches!(pointer, Bson::DbPointer(_)));

        let binary = |(subtype, bytes): (u8, Vec<u8>)| {
            Bson::Binary(Binary {
                subtype: subtype.into(),
                bytes,
            })
        };

        let scalars = prop_oneof![
            proptest::sample::select(vec![
                Bson::Null,
                Bson::Undefined,
                Bson::MinKey,
                Bson::MaxKey,
                f64::NEG_INFINITY.into(),
                pointer
            ]),
            any::<i32>().prop_map(Bson::Int32),
            any::<i64>().prop_map(Bson::Int64),
            any::<f64>().prop_map(Bson::Double),
            "(?s).{0,6}".prop_map(Bson::String),
            ".{0,3}".prop_map(Bson::Symbol),
            ".{0,3}".prop_map(Bson::JavaScriptCode),
            any::<i64>().prop_map(|millis| Bson::DateTime(DateTime::from_millis(millis))),
            any::<(u32, u32)>()
                .prop_map(|(time, increment)| Bson::Timestamp(Timestamp { time, increment })),
            any::<(u8, Vec<u8>)>().prop_map(binary),
        ];

        scalars.prop_recursive(3, 12, 4, |inner| {
            let document = proptest::collection::vec(("[a-z.$]{0,3}", inner.clone()), 0..4)
                .prop_map(Document::from_iter);
            prop_oneof![
                proptest::collection::vec(inner, 0..4).prop_map(Bson::Array),
                document.clone().prop_map(Bson::Document),
                document.prop_map(|scope| Bson::from(JavaScriptCodeWithScope {
                    code: "f".to_owned(),
                    scope
                })),
            ]
        })
    }

    proptest! {
        #[test]
        fn type_preserving_formats_round_trip(value in values()) {
            for formatter in [Formatter::DEFAULT, Formatter::EXTENDED, Formatter::DEBEZIUM_PAYLOAD] {
                prop_assert_eq!(parse(&formatter.value_text(&value)), Ok(value.clone()));
            }
        }
    }
}
