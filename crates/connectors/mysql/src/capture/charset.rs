//! Decodes text in a column's character set, which the binlog does not convert.

use encoding_rs::Encoding;

use super::charset_exceptions::{self as exceptions, CodeRange};

#[derive(Clone, Copy, Debug)]
pub(super) enum Charset {
    Ascii,
    Utf8,
    Utf32,
    /// An ISO 8859 charset whose WHATWG variant maps the server's control characters to letters.
    Iso(&'static Encoding),
    Other(&'static Encoding),
    /// An encoding with the code ranges that the server maps differently.
    Except(&'static Encoding, &'static [CodeRange]),
}

impl Charset {
    pub(super) fn from_name(name: &str) -> Option<Charset> {
        Some(Charset::Other(match name {
            "utf8" | "utf8mb3" | "utf8mb4" | "binary" => return Some(Charset::Utf8),
            "ascii" => return Some(Charset::Ascii),
            "utf32" => return Some(Charset::Utf32),
            "latin5" => return Some(Charset::Iso(encoding_rs::WINDOWS_1254)),
            "tis620" => return Some(Charset::Iso(encoding_rs::WINDOWS_874)),
            "greek" => return Some(Charset::Except(encoding_rs::ISO_8859_7, exceptions::GREEK)),
            "hebrew" => return Some(Charset::Except(encoding_rs::ISO_8859_8, exceptions::HEBREW)),
            "cp866" => return Some(Charset::Except(encoding_rs::IBM866, exceptions::CP866)),
            "koi8u" => return Some(Charset::Except(encoding_rs::KOI8_U, exceptions::KOI8U)),
            "big5" => return Some(Charset::Except(encoding_rs::BIG5, exceptions::BIG5)),
            "gb2312" => return Some(Charset::Except(encoding_rs::GBK, exceptions::GB2312)),
            "sjis" => return Some(Charset::Except(encoding_rs::SHIFT_JIS, exceptions::SJIS)),
            "ujis" => return Some(Charset::Except(encoding_rs::EUC_JP, exceptions::UJIS)),
            "eucjpms" => return Some(Charset::Except(encoding_rs::EUC_JP, exceptions::EUCJPMS)),
            "latin1" => encoding_rs::WINDOWS_1252,
            "latin2" => encoding_rs::ISO_8859_2,
            "latin7" => encoding_rs::ISO_8859_13,
            "cp1250" => encoding_rs::WINDOWS_1250,
            "cp1251" => encoding_rs::WINDOWS_1251,
            "cp1256" => encoding_rs::WINDOWS_1256,
            "cp1257" => encoding_rs::WINDOWS_1257,
            "koi8r" => encoding_rs::KOI8_R,
            "macroman" => encoding_rs::MACINTOSH,
            "gbk" => encoding_rs::GBK,
            "gb18030" => return Some(Charset::Except(encoding_rs::GB18030, exceptions::GB18030)),
            "cp932" => encoding_rs::SHIFT_JIS,
            "euckr" => encoding_rs::EUC_KR,
            "ucs2" | "utf16" => encoding_rs::UTF_16BE,
            "utf16le" => encoding_rs::UTF_16LE,
            _ => return None,
        }))
    }

    /// Decodes bytes, and also returns whether they were all valid.
    pub(super) fn decode_checked(self, bytes: &[u8]) -> (String, bool) {
        const REPLACEMENT: char = char::REPLACEMENT_CHARACTER;

        match self {
            Charset::Ascii => (self.decode(bytes), bytes.is_ascii()),
            Charset::Utf8 => str::from_utf8(bytes).map_or_else(
                |_| (self.decode(bytes), false),
                |text| (text.to_owned(), true),
            ),
            Charset::Utf32 => (
                self.decode(bytes),
                bytes
                    .as_chunks()
                    .0
                    .iter()
                    .all(|unit| char::from_u32(u32::from_be_bytes(*unit)).is_some()),
            ),
            Charset::Other(encoding) => {
                let (text, has_errors) = encoding.decode_without_bom_handling(bytes);
                (text.into_owned(), !has_errors)
            }
            Charset::Iso(_) | Charset::Except(..) => {
                let text = self.decode(bytes);
                let is_exact = !text.contains(REPLACEMENT);
                (text, is_exact)
            }
        }
    }

    /// Invalid byte sequences become U+FFFD.
    pub(super) fn decode(self, bytes: &[u8]) -> String {
        match self {
            Charset::Ascii | Charset::Utf8 => str::from_utf8(bytes).map_or_else(
                |_| String::from_utf8_lossy(bytes).into_owned(),
                str::to_owned,
            ),
            Charset::Utf32 => {
                let character = |unit: &[u8; 4]| {
                    char::from_u32(u32::from_be_bytes(*unit)).unwrap_or(char::REPLACEMENT_CHARACTER)
                };
                bytes.as_chunks().0.iter().map(character).collect()
            }
            Charset::Iso(encoding) => {
                let text = encoding.decode_without_bom_handling(bytes).0;
                text.chars()
                    .zip(bytes)
                    .map(|(character, &byte)| if byte < 0xa0 { byte.into() } else { character })
                    .collect()
            }
            Charset::Except(encoding, runs) => decode_with_overrides(encoding, runs, bytes),
            Charset::Other(encoding) => encoding.decode_without_bom_handling(bytes).0.into_owned(),
        }
    }
}

/// Decodes with `encoding`, except for the codes that `find_override` maps differently.
fn decode_with_overrides(encoding: &'static Encoding, runs: &[CodeRange], bytes: &[u8]) -> String {
    let mut text = String::new();
    let mut done = 0;
    let mut at = 0;
    while let Some(&first) = bytes.get(at) {
        let width = match first {
            0x8f if encoding == encoding_rs::EUC_JP => 3,
            0xa1..=0xdf if encoding == encoding_rs::SHIFT_JIS => 1,
            0x81.. if !encoding.is_single_byte() => 2,
            _ => 1,
        };
        let code = bytes[at..]
            .iter()
            .take(width)
            .fold(0, |code, byte| code << 8 | u32::from(*byte));

        if let Some(character) = find_override(encoding, runs, code) {
            text.push_str(&encoding.decode_without_bom_handling(&bytes[done..at]).0);
            text.push(character);
            done = bytes.len().min(at + width);
        }
        at += width;
    }

    text + &encoding.decode_without_bom_handling(&bytes[done..]).0
}

/// Returns the character for `code` if it is overridden. Each of the sorted `runs` holds a first
/// code, its character, and a count of consecutive codes.
fn find_override(encoding: &'static Encoding, runs: &[CodeRange], code: u32) -> Option<char> {
    // The last ten rows of each EUC-JP plane are user-defined characters.
    if let (true, [_, plane, row @ 0xf5..=0xfe, cell @ 0xa1..=0xfe]) =
        (encoding == encoding_rs::EUC_JP, code.to_be_bytes())
    {
        return char::from_u32(
            0xe000
                + (u32::from(row - 0xf5) + if plane == 0 { 0 } else { 10 }) * 94
                + u32::from(cell - 0xa1),
        );
    }
    let (first, character, count) = runs[..runs.partition_point(|run| run.0 <= code)].last()?;
    char::from_u32(
        u32::from(*character) + Some(code - first).filter(|step| *step < u32::from(*count))?,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoding_matches_the_server() {
        let decoded = |name, bytes: &[u8]| Charset::from_name(name).unwrap().decode(bytes);
        // The last byte of the second character equals the first byte of the wave dash.
        assert_eq!(
            decoded("sjis", b"\xb1\x82\x81\x60\x81\x60a"),
            "ｱａ`\u{301c}a"
        );
        assert_eq!(decoded("cp932", b"\x81\x60"), "\u{ff5e}");
        assert_eq!(
            decoded("ujis", b"\xf5\xa1\x8f\xfe\xfe\x8f"),
            "\u{e000}\u{e757}\u{fffd}"
        );
        assert_eq!(decoded("big5", b"\xc6\xa6"), "あ");
    }
}
