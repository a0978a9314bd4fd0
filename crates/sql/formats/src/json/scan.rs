//! Reads the members of an object straight into a row, without a tree.
//!
//! Invariant: the scanner yields the same row as the tree parser, or falls back to it. Duplicate
//! members and invalid records always fall back, so only the tree parser reports errors.

use std::ops::Range;
use std::sync::Arc;

use ottla_java::json::is_plain_ascii;
use ottla_sql_language::{Field, SqlType, Value};

use super::cursor::Cursor;
use super::read::Reader;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldUse {
    /// Only type-check the member.
    Check,
    /// Copy the bytes of a simple value, and decode any other.
    Copy,
    Value,
}

#[derive(Clone)]
pub(super) struct Scanner {
    slots: Box<[Slot]>,
    /// The name of each field in upper case, with its index, in the order of [`compare_names`].
    by_name: Box<[(Box<[u8]>, usize)]>,
    reader: Reader,
}

#[derive(Clone)]
struct Slot {
    field: Field,
    /// Whether matching is case-insensitive, which it is if the name has no lowercase letters.
    ignores_case: bool,
    /// The quoted name in 8-byte words, each with a mask of the bits that must match.
    pattern: Box<[(u64, u64)]>,
}

impl Slot {
    fn new(field: &Field) -> Slot {
        let ignores_case = !field.name.bytes().any(|byte| byte.is_ascii_lowercase());
        // Bit 0x20 is the only difference between the two cases of an ASCII letter.
        let mask = |byte: &u8| {
            if ignores_case && byte.is_ascii_uppercase() {
                !0x20
            } else {
                0xff
            }
        };

        let word = |piece: &[u8], of: &dyn Fn(&u8) -> u8| {
            piece
                .iter()
                .rev()
                .fold(0, |word, byte| word << 8 | u64::from(of(byte)))
        };
        let quoted = format!("\"{}\"", field.name);
        let pattern = quoted
            .as_bytes()
            .chunks(8)
            .map(|piece| (word(piece, &|byte| *byte), word(piece, &mask)))
            .collect();
        Slot {
            field: field.clone(),
            ignores_case,
            pattern,
        }
    }

    /// Whether `bytes` starts with this field's name. May miss a match near the record's end.
    #[inline(always)]
    fn is_named_by(&self, bytes: &[u8]) -> bool {
        let (words, _) = bytes.as_chunks();
        words.len() >= self.pattern.len()
            && self
                .pattern
                .iter()
                .zip(words)
                .all(|((own, mask), word)| u64::from_le_bytes(*word) & mask == *own)
    }
}

/// Compares names by length first, then ignoring case. `upper` must be uppercase.
fn compare_names(upper: &[u8], name: &[u8]) -> std::cmp::Ordering {
    upper.len().cmp(&name.len()).then_with(|| {
        upper
            .iter()
            .copied()
            .cmp(name.iter().map(u8::to_ascii_uppercase))
    })
}

impl Scanner {
    /// Returns `None` if a name is not plain ASCII, or if two differ only in case.
    pub(super) fn new(fields: &[Field], reader: Reader) -> Option<Scanner> {
        let upper = |(place, field): (usize, &Field)| {
            (Box::from(field.name.to_ascii_uppercase().as_bytes()), place)
        };
        let mut by_name: Box<[(Box<[u8]>, usize)]> = fields.iter().enumerate().map(upper).collect();
        by_name.sort_by(|(first, _), (second, _)| compare_names(first, second));
        let are_distinct = by_name.windows(2).all(|pair| pair[0].0 != pair[1].0);
        let are_plain = fields
            .iter()
            .all(|field| is_plain_ascii(field.name.as_bytes()));
        (are_distinct && are_plain).then(|| Scanner {
            slots: fields.iter().map(Slot::new).collect(),
            by_name,
            reader,
        })
    }

    /// Fills the all-NULL `row`. `plain` gets the position of each canonically encoded member.
    #[inline(always)]
    pub(super) fn read(
        &self,
        bytes: &[u8],
        row: &mut [Value],
        want: impl Fn(usize) -> FieldUse,
        mut plain: impl FnMut(usize, Range<usize>),
    ) -> Option<()> {
        let mut cursor = Cursor::new(str::from_utf8(bytes).ok()?);
        if !cursor.sign(b'{') {
            return None;
        }

        let mut order = SeenFields::default();
        let mut is_closed = cursor.word("}");
        while !is_closed {
            if let Some(place) = self.next_field(&mut cursor, order.expected)? {
                order.mark_seen(place)?;
                let start = cursor.at;
                let sql_type = &self.slots[place].field.sql_type;
                if read_value_fast(&mut cursor, sql_type, want(place), &mut row[place]).is_some() {
                    plain(place, start..cursor.at);
                } else if !cursor.word("null") {
                    cursor = read_value_slow(
                        self.reader,
                        cursor,
                        sql_type,
                        want(place),
                        &mut row[place],
                    )?;
                }
            }

            is_closed = !cursor.sign(b',');
            if is_closed && !cursor.word("}") {
                return None;
            }
        }

        Some(())
    }

    /// Returns the next member's field index, trying `expected` first. Skips unknown members.
    #[inline(always)]
    fn next_field(&self, cursor: &mut Cursor<'_>, expected: usize) -> Option<Option<usize>> {
        if let Some(slot) = self
            .slots
            .get(expected)
            .filter(|slot| slot.is_named_by(cursor.rest()))
        {
            cursor.at += slot.field.name.len() + 2;
            return cursor.sign(b':').then_some(Some(expected));
        }
        let place;
        (*cursor, place) = self.search(*cursor)?;
        Some(place)
    }

    /// Reads a member name and returns its slot. If it has none, its value is skipped too.
    #[inline(never)]
    fn search<'a>(&self, mut cursor: Cursor<'a>) -> Option<(Cursor<'a>, Option<usize>)> {
        let name = cursor.name()?;
        let place = match name.is_ascii() {
            true => self.find(&name).filter(|place| {
                self.slots[*place].ignores_case || *self.slots[*place].field.name == *name
            }),
            // Some non-ASCII letters uppercase to ASCII, such as ß to SS.
            false => self
                .find(&name.to_uppercase())
                .filter(|place| self.slots[*place].ignores_case),
        };
        if place.is_none() {
            cursor.skip_value(1)?;
        }
        Some((cursor, place))
    }

    fn find(&self, name: &str) -> Option<usize> {
        self.by_name
            .binary_search_by(|(upper, _)| compare_names(upper, name.as_bytes()))
            .ok()
            .map(|at| self.by_name[at].1)
    }
}

#[derive(Default)]
struct SeenFields {
    /// The index after the last field seen.
    expected: usize,
    /// No field from this index on has been seen.
    untouched: usize,
    /// A bitset of seen fields. Past 128 fields bits are shared, at worst causing a fallback.
    seen: u128,
}

impl SeenFields {
    /// Marks a field as seen. Returns `None` if it may be a duplicate.
    #[inline(always)]
    fn mark_seen(&mut self, place: usize) -> Option<()> {
        let bit = 1 << (place % u128::BITS as usize);
        if place < self.untouched && self.seen & bit != 0 {
            return None;
        }
        *self = SeenFields {
            expected: place + 1,
            untouched: self.untouched.max(place + 1),
            seen: self.seen | bit,
        };
        Some(())
    }
}

#[inline(always)]
fn read_value_fast(
    cursor: &mut Cursor<'_>,
    sql_type: &SqlType,
    want: FieldUse,
    value: &mut Value,
) -> Option<()> {
    // Like the tree parser, leave a check-only field NULL only if that saves an allocation.
    let makes_text = want == FieldUse::Value;
    let makes_other = want != FieldUse::Copy;
    match sql_type {
        SqlType::String => set(value, makes_text, cursor.plain_text()?, |text| {
            Value::String(Arc::from(text))
        }),
        SqlType::Integer => set(value, makes_other, cursor.plain_integer()?, Value::Integer),
        SqlType::BigInt => set(value, makes_other, cursor.plain_integer()?, Value::BigInt),
        SqlType::Timestamp => set(
            value,
            makes_other,
            cursor.plain_integer()?,
            Value::Timestamp,
        ),
        SqlType::Boolean => set(value, makes_other, cursor.boolean()?, Value::Boolean),
        _ => return None,
    }
    Some(())
}

#[inline(always)]
fn set<T>(value: &mut Value, is_wanted: bool, found: T, make: impl FnOnce(T) -> Value) {
    if is_wanted {
        *value = make(found);
    }
}

/// Takes the cursor by value, so that the caller's cursor can stay in registers.
#[inline(never)]
fn read_value_slow<'a>(
    reader: Reader,
    mut cursor: Cursor<'a>,
    sql_type: &SqlType,
    want: FieldUse,
    value: &mut Value,
) -> Option<Cursor<'a>> {
    *value = reader
        .value(&cursor.value()?, sql_type, want != FieldUse::Check)
        .ok()?;
    Some(cursor)
}
