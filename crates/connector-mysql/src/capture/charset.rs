//! Decodes text in a column's character set, which the binlog does not convert.

use encoding_rs::Encoding;

#[derive(Clone, Copy, Debug)]
pub(super) enum Charset {
    Utf8,
    Utf32,
    /// The WHATWG's variant of this ISO 8859 has letters where the server has control characters.
    Iso(&'static Encoding),
    Other(&'static Encoding),
}

impl Charset {
    pub(super) fn named(name: &str) -> Option<Charset> {
        Some(Charset::Other(match name {
            "utf8" | "utf8mb3" | "utf8mb4" | "ascii" | "binary" => return Some(Charset::Utf8),
            "utf32" => return Some(Charset::Utf32),
            "latin5" => return Some(Charset::Iso(encoding_rs::WINDOWS_1254)),
            "tis620" => return Some(Charset::Iso(encoding_rs::WINDOWS_874)),
            "latin1" => encoding_rs::WINDOWS_1252,
            "latin2" => encoding_rs::ISO_8859_2,
            "latin7" => encoding_rs::ISO_8859_13,
            "greek" => encoding_rs::ISO_8859_7,
            "hebrew" => encoding_rs::ISO_8859_8,
            "cp1250" => encoding_rs::WINDOWS_1250,
            "cp1251" => encoding_rs::WINDOWS_1251,
            "cp1256" => encoding_rs::WINDOWS_1256,
            "cp1257" => encoding_rs::WINDOWS_1257,
            "cp866" => encoding_rs::IBM866,
            "koi8r" => encoding_rs::KOI8_R,
            "koi8u" => encoding_rs::KOI8_U,
            "macroman" => encoding_rs::MACINTOSH,
            "big5" => encoding_rs::BIG5,
            "gb2312" | "gbk" => encoding_rs::GBK,
            "gb18030" => encoding_rs::GB18030,
            "sjis" | "cp932" => encoding_rs::SHIFT_JIS,
            "ujis" | "eucjpms" => encoding_rs::EUC_JP,
            "euckr" => encoding_rs::EUC_KR,
            "ucs2" | "utf16" => encoding_rs::UTF_16BE,
            "utf16le" => encoding_rs::UTF_16LE,
            _ => return None,
        }))
    }

    /// Bytes that are not a character become U+FFFD.
    pub(super) fn decode(self, bytes: &[u8]) -> String {
        match self {
            Charset::Utf8 => str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes).into_owned(), str::to_owned),
            Charset::Utf32 => {
                let character = |unit: &[u8; 4]| char::from_u32(u32::from_be_bytes(*unit)).unwrap_or(char::REPLACEMENT_CHARACTER);
                bytes.as_chunks().0.iter().map(character).collect()
            }
            Charset::Iso(encoding) => {
                let text = encoding.decode_without_bom_handling(bytes).0;
                text.chars().zip(bytes).map(|(character, &byte)| if byte < 0xa0 { byte.into() } else { character }).collect()
            }
            Charset::Other(encoding) => encoding.decode_without_bom_handling(bytes).0.into_owned(),
        }
    }
}
