//! Generates strings that match a regular expression.

use ottla_wire::common::errors::escaped_excerpt;
use ottla_wire::common::random::Random;
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind, Look};

pub(crate) const UNLIMITED: usize = usize::MAX;
/// The maximum extra repetitions for `*` and `+` when no length is specified.
const EXTRA_REPEATS: usize = 8;
/// The maximum regex length. The parser needs several kilobytes per class, such as `\w`.
const MAX_BYTES: usize = 20_000;
/// A character class larger than this, such as `.` or `\d`, is restricted to ASCII.
const LARGE_CLASS_CHARS: u64 = 256;

pub(crate) struct Pattern {
    part: RegexNode,
    /// The lengths of the shortest and the longest match, in characters.
    shortest: usize,
    longest: usize,
}

enum RegexNode {
    Literal(String),
    Class(ClassUnicode),
    Repeat {
        inner: Box<Pattern>,
        min: usize,
        max: usize,
    },
    Sequence(Vec<Pattern>),
    Choice(Vec<Pattern>),
}

pub(crate) struct MatchBuilder<'a> {
    pub(crate) text: String,
    pub(crate) random: &'a mut Random,
    /// The remaining work budget. Even a short regex can need unbounded work.
    pub(crate) steps: &'a mut usize,
}

impl Pattern {
    pub(crate) fn new(regex: &str) -> Result<Pattern, String> {
        let unsupported = |reason: &str| {
            format!(
                "the regular expression '{}' is not supported: {reason}",
                escaped_excerpt(regex)
            )
        };

        if regex.len() > MAX_BYTES {
            return Err(unsupported(&format!(
                "the pattern has more than {MAX_BYTES} bytes"
            )));
        }

        let hir = ParserBuilder::new()
            .nest_limit(50)
            .build()
            .parse(regex)
            .map_err(|error| {
                // Only the last line has the reason. The others point at the error's position.
                unsupported(
                    error
                        .to_string()
                        .lines()
                        .last()
                        .unwrap_or_default()
                        .trim_start_matches("error: "),
                )
            })?;

        Pattern::from_hir(&hir).map_err(unsupported)
    }

    fn from_hir(hir: &Hir) -> Result<Pattern, &'static str> {
        let all = |parts: &[Hir]| {
            parts
                .iter()
                .map(Pattern::from_hir)
                .collect::<Result<Vec<_>, _>>()
        };

        Ok(match hir.kind() {
            HirKind::Empty
            | HirKind::Look(Look::Start | Look::End | Look::StartLF | Look::EndLF) => {
                Pattern::literal("")
            }
            HirKind::Look(_) => return Err("the pattern contains a word boundary"),
            HirKind::Literal(literal) => Pattern::literal(&String::from_utf8_lossy(&literal.0)),
            HirKind::Capture(group) => Pattern::from_hir(&group.sub)?,
            HirKind::Class(class) => {
                let class = match class {
                    Class::Unicode(class) => Some(class.clone()),
                    Class::Bytes(class) => class.to_unicode_class(),
                };
                let class = class
                    .filter(|class| size_of_class(class) > 0)
                    .ok_or("it matches nothing")?;
                Pattern {
                    part: RegexNode::Class(restrict_to_readable(class)),
                    shortest: 1,
                    longest: 1,
                }
            }
            HirKind::Repetition(repetition) => {
                let inner = Box::new(Pattern::from_hir(&repetition.sub)?);
                let min = repetition.min as usize;
                let max = repetition.max.map_or(UNLIMITED, |max| max as usize);
                let shortest = inner.shortest.saturating_mul(min);
                let longest = inner.longest.saturating_mul(max);
                Pattern {
                    part: RegexNode::Repeat { inner, min, max },
                    shortest,
                    longest,
                }
            }
            HirKind::Concat(parts) => {
                let parts = all(parts)?;
                let shortest = parts
                    .iter()
                    .map(|part| part.shortest)
                    .fold(0, usize::saturating_add);
                let longest = parts
                    .iter()
                    .map(|part| part.longest)
                    .fold(0, usize::saturating_add);
                Pattern {
                    part: RegexNode::Sequence(parts),
                    shortest,
                    longest,
                }
            }
            HirKind::Alternation(parts) => {
                let parts = all(parts)?;
                let shortest = parts.iter().map(|part| part.shortest).min().unwrap_or(0);
                let longest = parts.iter().map(|part| part.longest).max().unwrap_or(0);
                Pattern {
                    part: RegexNode::Choice(parts),
                    shortest,
                    longest,
                }
            }
        })
    }

    fn literal(text: &str) -> Pattern {
        let length = text.chars().count();
        Pattern {
            part: RegexNode::Literal(text.to_owned()),
            shortest: length,
            longest: length,
        }
    }

    pub(crate) fn can_match_length(&self, min: usize, max: usize) -> bool {
        self.shortest <= max && self.longest >= min
    }

    /// Appends a matching string with a best-effort length of `min..=max` (`(ab)*` cannot have an
    /// odd length). Returns the actual length, or `None` if the work budget is exhausted.
    pub(crate) fn write(
        &self,
        min: usize,
        max: usize,
        draft: &mut MatchBuilder<'_>,
    ) -> Option<usize> {
        *draft.steps = draft.steps.checked_sub(1)?;
        match &self.part {
            RegexNode::Literal(text) => {
                *draft.steps = draft.steps.checked_sub(text.len())?;
                draft.text.push_str(text);
                Some(self.shortest)
            }
            RegexNode::Class(class) => {
                draft.text.push(random_char(class, draft.random));
                Some(1)
            }
            RegexNode::Choice(parts) => {
                let first = draft.random.below(parts.len() as u64) as usize;
                let suited = parts[first..]
                    .iter()
                    .chain(&parts[..first])
                    .find(|part| part.can_match_length(min, max));
                suited.unwrap_or(&parts[first]).write(min, max, draft)
            }
            RegexNode::Sequence(parts) => {
                // Sum in `u128`, so that an unlimited length can be subtracted again.
                // `rest` is the shortest and the longest total length of the parts still to write.
                let mut rest: (u128, u128) = parts.iter().fold((0, 0), |sums, part| {
                    (
                        sums.0 + part.shortest as u128,
                        sums.1 + part.longest as u128,
                    )
                });

                parts.iter().try_fold(0, |written, part| {
                    rest = (
                        rest.0 - part.shortest as u128,
                        rest.1 - part.longest as u128,
                    );
                    let [shortest, longest] =
                        [rest.0, rest.1].map(|sum| usize::try_from(sum).unwrap_or(UNLIMITED));
                    part.write_between(written, (shortest, longest), (min, max), draft)
                })
            }
            RegexNode::Repeat {
                inner,
                min: fewest,
                max: most,
            } => {
                let needed = min.div_ceil(inner.longest.max(1)).clamp(*fewest, *most);
                let (low, high) = match (max, *most) {
                    (UNLIMITED, UNLIMITED) => (needed.max(1), needed.saturating_add(EXTRA_REPEATS)),
                    _ => (needed, (max / inner.shortest.max(1)).clamp(needed, *most)),
                };
                let count =
                    low + draft.random.below(((high - low) as u64).saturating_add(1)) as usize;
                (0..count).rev().try_fold(0, |written, left| {
                    let rest = (
                        inner.shortest.saturating_mul(left),
                        inner.longest.saturating_mul(left),
                    );
                    inner.write_between(written, rest, (min, max), draft)
                })
            }
        }
    }

    /// Appends a match after `written` characters, sized so that the remaining parts (length range
    /// `rest`) can still reach the `wanted` total. Returns the length so far.
    fn write_between(
        &self,
        written: usize,
        rest: (usize, usize),
        wanted: (usize, usize),
        draft: &mut MatchBuilder<'_>,
    ) -> Option<usize> {
        let (rest_min, rest_max) = rest;
        let (wanted_min, wanted_max) = wanted;
        let min = wanted_min.saturating_sub(written).saturating_sub(rest_max);
        let max = if wanted_max == UNLIMITED {
            UNLIMITED
        } else {
            wanted_max.saturating_sub(written).saturating_sub(rest_min)
        };
        Some(written + self.write(min, max, draft)?)
    }
}

fn size_of_class(class: &ClassUnicode) -> u64 {
    class.iter().map(|range| range.len() as u64).sum()
}

/// Removes unreadable characters from a class, unless that would leave it empty.
fn restrict_to_readable(class: ClassUnicode) -> ClassUnicode {
    let has_controls = class.iter().any(|range| range.start() < ' ');
    if size_of_class(&class) <= LARGE_CLASS_CHARS && !has_controls {
        return class;
    }
    let mut printable = ClassUnicode::new([ClassUnicodeRange::new(' ', '~')]);
    printable.intersect(&class);
    if size_of_class(&printable) > 0 {
        printable
    } else {
        class
    }
}

fn random_char(class: &ClassUnicode, random: &mut Random) -> char {
    let mut position = random.below(size_of_class(class));
    for range in class.iter() {
        match position.checked_sub(range.len() as u64) {
            Some(further) => position = further,
            // A range can span the surrogates, which are not valid characters.
            None => {
                return char::from_u32(u32::from(range.start()) + position as u32)
                    .unwrap_or(range.start());
            }
        }
    }
    unreachable!("the position is below the size of the class")
}
