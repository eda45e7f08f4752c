//! Decodes text in a column's character set exactly as the server would, or not at all.

use std::ops::RangeInclusive;

use encoding_rs::Encoding;

use super::text::Inconvertible;
use crate::source::mysql::catalog::ColumnDefinition;

pub(super) const INVALID_TEXT: Inconvertible = "it is not valid in its character set";
const UNSUPPORTED_TEXT: Inconvertible = "it has a character of its character set that outboxd cannot decode; use utf8mb4 for the column";

/// Ranges of character codes. A code is a character's first byte, or its first two.
type Codes = &'static [(u16, u16)];

const KOI8U: Codes = &[(0x95, 0x95), (0xae, 0xae), (0xbe, 0xbe)];
#[rustfmt::skip]
const BIG5: Codes = &[
    (0xa145, 0xa145), (0xa14e, 0xa14e), (0xa1c2, 0xa1c2), (0xa1e3, 0xa1e3), (0xa1f2, 0xa1f3),
    (0xa241, 0xa242), (0xa244, 0xa244), (0xa246, 0xa247), (0xc6a1, 0xc7fc),
];
#[rustfmt::skip]
const SJIS: Codes = &[(0x815f, 0x8161), (0x817c, 0x817c), (0x8191, 0x8192), (0x81ca, 0x81ca)];
#[rustfmt::skip]
const UJIS: Codes = &[
    (0x8fa2, 0x8fa2), (0xa1c0, 0xa1c2), (0xa1dd, 0xa1dd), (0xa1f1, 0xa1f2), (0xa2cc, 0xa2cc),
    (0xf9a1, 0xfcfe),
];
#[rustfmt::skip]
const GB18030: Codes = &[
    (0xa3a0, 0xa3a0), (0xa6d9, 0xa6df), (0xa6ec, 0xa6ed), (0xa6f3, 0xa6f3), (0xfe59, 0xfea0),
];

/// A way to decode text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::source::mysql) enum Charset {
    Utf8,
    Ascii,
    /// An encoding, and the codes for which the server has other characters.
    Encoded(&'static Encoding, Codes),
    Utf32,
    /// A character set of which only ASCII can be decoded.
    AsciiOnly,
    /// A character set that may differ from ASCII.
    Unknown,
}

/// The character sets, each with the most bytes that a character takes, and its collation IDs.
#[rustfmt::skip]
#[expect(clippy::single_range_in_vec_init, reason = "these are lists of ranges")]
const CHARSETS: &[(&str, u8, &[RangeInclusive<u64>])] = &[
    ("utf8mb4", 4, &[45..=46, 224..=247, 255..=323]),
    ("utf8mb3", 3, &[33..=33, 76..=76, 83..=83, 192..=215, 223..=223]),
    ("binary", 1, &[63..=63]),
    ("ascii", 1, &[11..=11, 65..=65]),
    ("latin1", 1, &[5..=5, 8..=8, 15..=15, 31..=31, 47..=49, 94..=94]),
    ("latin2", 1, &[2..=2, 9..=9, 21..=21, 27..=27, 77..=77]),
    ("latin5", 1, &[30..=30, 78..=78]),
    ("latin7", 1, &[20..=20, 41..=42, 79..=79]),
    ("armscii8", 1, &[32..=32, 64..=64]),
    ("cp1250", 1, &[26..=26, 34..=34, 44..=44, 66..=66, 99..=99]),
    ("cp1251", 1, &[14..=14, 23..=23, 50..=52]),
    ("cp1256", 1, &[57..=57, 67..=67]),
    ("cp1257", 1, &[29..=29, 58..=59]),
    ("cp850", 1, &[4..=4, 80..=80]),
    ("cp852", 1, &[40..=40, 81..=81]),
    ("cp866", 1, &[36..=36, 68..=68]),
    ("dec8", 1, &[3..=3, 69..=69]),
    ("geostd8", 1, &[92..=93]),
    ("greek", 1, &[25..=25, 70..=70]),
    ("hebrew", 1, &[16..=16, 71..=71]),
    ("hp8", 1, &[6..=6, 72..=72]),
    ("keybcs2", 1, &[37..=37, 73..=73]),
    ("koi8r", 1, &[7..=7, 74..=74]),
    ("koi8u", 1, &[22..=22, 75..=75]),
    ("macce", 1, &[38..=38, 43..=43]),
    ("macroman", 1, &[39..=39, 53..=53]),
    ("swe7", 1, &[10..=10, 82..=82]),
    ("tis620", 1, &[18..=18, 89..=89]),
    ("big5", 2, &[1..=1, 84..=84]),
    ("cp932", 2, &[95..=96]),
    ("sjis", 2, &[13..=13, 88..=88]),
    ("eucjpms", 3, &[97..=98]),
    ("ujis", 3, &[12..=12, 91..=91]),
    ("euckr", 2, &[19..=19, 85..=85]),
    ("gb2312", 2, &[24..=24, 86..=86]),
    ("gbk", 2, &[28..=28, 87..=87]),
    ("gb18030", 4, &[248..=250]),
    ("ucs2", 2, &[35..=35, 90..=90, 128..=151, 159..=159]),
    ("utf16", 4, &[54..=55, 101..=124]),
    ("utf16le", 4, &[56..=56, 62..=62]),
    ("utf32", 4, &[60..=61, 160..=183]),
];

/// Returns the character set of one of MySQL's collations.
pub(in crate::source::mysql) fn name_of_collation(id: u64) -> Option<&'static str> {
    let mut charsets = CHARSETS.iter();
    let found = charsets.find(|(_, _, ids)| ids.iter().any(|ids| ids.contains(&id)));
    found.map(|(name, ..)| *name)
}

/// Returns the most bytes that a character takes.
pub(in crate::source::mysql) fn max_width(name: &str) -> Option<u32> {
    let found = CHARSETS.iter().find(|(candidate, ..)| *candidate == name);
    found.map(|(_, width, _)| u32::from(*width))
}

impl Charset {
    pub(in crate::source::mysql) fn of(column: &ColumnDefinition) -> Self {
        Self::named(column.charset.as_deref().unwrap_or("binary"))
    }

    pub(in crate::source::mysql) fn named(name: &str) -> Self {
        let (encoding, differences): (_, Codes) = match name {
            "utf8mb4" | "utf8mb3" | "binary" => return Self::Utf8,
            "ascii" => return Self::Ascii,
            "utf32" => return Self::Utf32,
            "ucs2" | "utf16" => (encoding_rs::UTF_16BE, &[]),
            "utf16le" => (encoding_rs::UTF_16LE, &[]),
            "latin1" => (encoding_rs::WINDOWS_1252, &[]),
            "latin2" => (encoding_rs::ISO_8859_2, &[]),
            "latin5" => (encoding_rs::WINDOWS_1254, &[(0x80, 0x9f)]),
            "latin7" => (encoding_rs::ISO_8859_13, &[]),
            "cp1250" => (encoding_rs::WINDOWS_1250, &[]),
            "cp1251" => (encoding_rs::WINDOWS_1251, &[]),
            "cp1256" => (encoding_rs::WINDOWS_1256, &[]),
            "cp1257" => (encoding_rs::WINDOWS_1257, &[]),
            "cp866" => (encoding_rs::IBM866, &[(0xfc, 0xfd)]),
            "greek" => (encoding_rs::ISO_8859_7, &[(0xa1, 0xa2)]),
            "hebrew" => (encoding_rs::ISO_8859_8, &[(0xaf, 0xaf)]),
            "koi8r" => (encoding_rs::KOI8_R, &[]),
            "koi8u" => (encoding_rs::KOI8_U, KOI8U),
            "macroman" => (encoding_rs::MACINTOSH, &[]),
            "tis620" => (encoding_rs::WINDOWS_874, &[(0x80, 0x9f)]),
            "big5" => (encoding_rs::BIG5, BIG5),
            "cp932" => (encoding_rs::SHIFT_JIS, &[]),
            "sjis" => (encoding_rs::SHIFT_JIS, SJIS),
            "eucjpms" => (encoding_rs::EUC_JP, &[(0x8fa2, 0x8fa2), (0xf9a1, 0xfcfe)]),
            "ujis" => (encoding_rs::EUC_JP, UJIS),
            "euckr" => (encoding_rs::EUC_KR, &[]),
            "gb2312" => (encoding_rs::GBK, &[(0xa1a4, 0xa1a4), (0xa1aa, 0xa1aa)]),
            "gbk" => (encoding_rs::GBK, &[]),
            "gb18030" => (encoding_rs::GB18030, GB18030),
            name if name != "swe7" && max_width(name).is_some() => return Self::AsciiOnly,
            _ => return Self::Unknown,
        };
        Self::Encoded(encoding, differences)
    }

    /// Returns whether every valid text can be decoded.
    pub(super) const fn is_complete(self) -> bool {
        match self {
            Self::Utf8 | Self::Ascii | Self::Utf32 => true,
            Self::Encoded(_, differences) => differences.is_empty(),
            Self::AsciiOnly | Self::Unknown => false,
        }
    }

    /// Appends the text. After an error, `text` may have a part of it.
    #[inline]
    pub(in crate::source::mysql) fn decode(
        self,
        bytes: &[u8],
        text: &mut String,
    ) -> Result<(), Inconvertible> {
        match self {
            Self::Ascii if !bytes.is_ascii() => return Err(INVALID_TEXT),
            Self::AsciiOnly if !bytes.is_ascii() => return Err(UNSUPPORTED_TEXT),
            Self::Unknown => return Err(UNSUPPORTED_TEXT),
            Self::Utf8 | Self::Ascii | Self::AsciiOnly => {
                text.push_str(str::from_utf8(bytes).map_err(|_| INVALID_TEXT)?);
            }
            Self::Encoded(encoding, differences) => {
                let decoded = encoding.decode_without_bom_handling_and_without_replacement(bytes);
                let decoded = decoded.ok_or(UNSUPPORTED_TEXT)?;
                if !differences.is_empty() && has_code(encoding, bytes, differences) {
                    return Err(UNSUPPORTED_TEXT);
                }
                text.push_str(&decoded);
            }
            Self::Utf32 => {
                let (units, []) = bytes.as_chunks() else {
                    return Err(INVALID_TEXT);
                };
                for unit in units {
                    text.push(char::from_u32(u32::from_be_bytes(*unit)).ok_or(INVALID_TEXT)?);
                }
            }
        }
        Ok(())
    }
}

/// Returns whether valid text has a character with one of the codes.
fn has_code(encoding: &'static Encoding, mut bytes: &[u8], codes: Codes) -> bool {
    loop {
        let (code, length) = match *bytes {
            [] => return false,
            [byte, ..] if byte.is_ascii() || encoding.is_single_byte() => (byte.into(), 1),
            [byte @ 0xa1..=0xdf, ..] if encoding == encoding_rs::SHIFT_JIS => (byte.into(), 1),
            [0x8f, byte, ..] if encoding == encoding_rs::EUC_JP => (0x8f00 | u16::from(byte), 3),
            [high, low, ..] => (u16::from_be_bytes([high, low]), 2),
            [byte] => (byte.into(), 1),
        };
        if codes
            .iter()
            .any(|(first, last)| (*first..=*last).contains(&code))
        {
            return true;
        }
        bytes = bytes.get(length..).unwrap_or_default();
    }
}
