//! Java's case equivalence under `(?i)`. Translations list the variants, because the engine's own
//! flag has no ASCII-only mode and pairs some Unicode letters differently.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

/// The scope of case-insensitive matching.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Case {
    Ascii,
    Unicode,
}

/// A character with an upper-case or lower-case variant.
struct CasedLetter {
    itself: char,
    upper: char,
    folded: char,
}

impl Case {
    pub(super) fn fold(self) -> fn(char) -> char {
        match self {
            Case::Ascii => |character| character.to_ascii_lowercase(),
            Case::Unicode => |character| lower(upper(character)),
        }
    }

    /// Returns the other characters that `character` matches.
    pub(super) fn variants(self, character: char) -> impl Iterator<Item = char> {
        let folded = self.fold()(character);
        let letters = self.letters();
        let from_first = &letters[letters.partition_point(|letter| letter.folded < folded)..];
        from_first
            .iter()
            .take_while(move |letter| letter.folded == folded)
            .map(|letter| letter.itself)
            .filter(move |variant| *variant != character)
    }

    /// Returns the case variants of a range's characters that fall outside the range.
    pub(super) fn variants_of_range(
        self,
        range: RangeInclusive<u32>,
    ) -> impl Iterator<Item = char> {
        let has = move |character: char| range.contains(&u32::from(character));
        let is_variant = move |letter: &&CasedLetter| {
            !has(letter.itself) && (has(letter.upper) || has(letter.folded))
        };
        self.letters()
            .iter()
            .filter(is_variant)
            .map(|letter| letter.itself)
    }

    fn letters(self) -> &'static [CasedLetter] {
        static ASCII: LazyLock<Vec<CasedLetter>> = LazyLock::new(|| cased_letters_up_to('z'));
        // Only the first two planes have letters with a case.
        static UNICODE: LazyLock<Vec<CasedLetter>> =
            LazyLock::new(|| cased_letters_up_to('\u{1ffff}'));
        match self {
            Case::Ascii => &ASCII,
            Case::Unicode => &UNICODE,
        }
    }
}

/// Returns the cased letters up to `last`, sorted by folded form.
fn cased_letters_up_to(last: char) -> Vec<CasedLetter> {
    let has_case = |character: &char| character.is_lowercase() || lower(*character) != *character;
    let letter = |itself| CasedLetter {
        itself,
        upper: upper(itself),
        folded: lower(upper(itself)),
    };
    let mut letters: Vec<CasedLetter> = ('A'..=last).filter(has_case).map(letter).collect();
    letters.sort_by_key(|letter| letter.folded);
    letters
}

/// As `Character.toUpperCase`, which leaves `ß` as it is because `SS` is two characters.
fn upper(character: char) -> char {
    let mut upper = character.to_uppercase();
    if upper.len() == 1 {
        upper.next().unwrap_or(character)
    } else {
        character
    }
}

/// As `Character.toLowerCase`, which drops the dot of `İ`.
fn lower(character: char) -> char {
    character.to_lowercase().next().unwrap_or(character)
}
