//! Parses the column types that `information_schema` prints.

/// A column's type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DataType {
    /// Includes `BOOLEAN`, which is `tinyint(1)`.
    Integer {
        bytes: u8,
        is_unsigned: bool,
    },
    Decimal {
        precision: u8,
        scale: u8,
    },
    /// Debezium widens a `FLOAT(M,D)` to a double.
    Float {
        has_scale: bool,
    },
    Double,
    /// The number of bits.
    Bit(u8),
    Year,
    Date,
    /// The number of fractional digits, as for the next two.
    Time(u8),
    DateTime(u8),
    Timestamp(u8),
    /// The length in characters.
    Char(u32),
    VarChar(u32),
    /// The number of bytes in which a value's length is stored: from 1 for `tinytext` to 4.
    Text(u8),
    /// The length in bytes.
    Binary(u32),
    VarBinary(u32),
    /// As for `Text`.
    Blob(u8),
    Json,
    Enum(Vec<String>),
    Set(Vec<String>),
    /// MariaDB's `uuid`, `inet4` and `inet6`, which SELECT returns as text.
    Uuid,
    Inet,
    /// A type that events cannot use, such as `point` or `vector`.
    Other,
}

impl DataType {
    pub(super) fn parse(sql: &str) -> Self {
        let (name, rest) = sql.split_at(sql.find(['(', ' ']).unwrap_or(sql.len()));
        let arguments = rest.strip_prefix('(').and_then(|it| it.rsplit_once(')'));
        let (arguments, attributes) = arguments.unwrap_or(("", rest));
        let number = |index| arguments.split(',').nth(index)?.parse::<u32>().ok();
        let small = |index| number(index).and_then(|it| u8::try_from(it).ok());
        let (length, digits) = (number(0).unwrap_or(1), small(0).unwrap_or(0).min(6));
        let integer = |bytes| Self::Integer {
            bytes,
            is_unsigned: attributes.contains("unsigned"),
        };
        match name {
            "tinyint" => integer(1),
            "smallint" => integer(2),
            "mediumint" => integer(3),
            "int" => integer(4),
            "bigint" => integer(8),
            "decimal" => Self::Decimal {
                precision: small(0).unwrap_or(10),
                scale: small(1).unwrap_or(0),
            },
            "float" => Self::Float {
                has_scale: number(1).is_some(),
            },
            "double" => Self::Double,
            "bit" => Self::Bit(small(0).unwrap_or(1).min(64)),
            "year" => Self::Year,
            "date" => Self::Date,
            "time" => Self::Time(digits),
            "datetime" => Self::DateTime(digits),
            "timestamp" => Self::Timestamp(digits),
            "char" => Self::Char(length),
            "varchar" => Self::VarChar(length),
            "tinytext" => Self::Text(1),
            "text" => Self::Text(2),
            "mediumtext" => Self::Text(3),
            "longtext" => Self::Text(4),
            "binary" => Self::Binary(length.min(255)),
            "varbinary" => Self::VarBinary(length),
            "tinyblob" => Self::Blob(1),
            "blob" => Self::Blob(2),
            "mediumblob" => Self::Blob(3),
            "longblob" => Self::Blob(4),
            "json" => Self::Json,
            "enum" => parse_labels(arguments).map_or(Self::Other, Self::Enum),
            "set" => parse_labels(arguments).map_or(Self::Other, Self::Set),
            "uuid" => Self::Uuid,
            "inet4" | "inet6" => Self::Inet,
            _ => Self::Other,
        }
    }

    /// Returns the text of an `enum` or `set` type, as the catalog would print it.
    pub(in crate::source::mysql) fn with_labels(name: &str, labels: &[String]) -> String {
        let quoted = labels.iter().map(|label| {
            let label = label.replace('\\', "\\\\").replace('\'', "''");
            let label = label.replace('\0', "\\0").replace('\n', "\\n");
            format!("'{}'", label.replace('\r', "\\r"))
        });
        format!("{name}({})", quoted.collect::<Vec<_>>().join(","))
    }
}

fn parse_labels(mut list: &str) -> Option<Vec<String>> {
    let mut labels = Vec::new();
    while !list.is_empty() {
        let (label, rest) = split_quoted(list)?;
        labels.push(label);
        list = rest.strip_prefix(',').unwrap_or(rest);
    }
    Some(labels)
}

/// Returns the content of the string literal with which `text` starts, and the text after it.
pub(super) fn split_quoted(text: &str) -> Option<(String, &str)> {
    let mut chars = text.strip_prefix('\'')?.chars();
    let mut content = String::new();
    loop {
        content.push(match chars.next()? {
            '\'' if chars.as_str().starts_with('\'') => chars.next()?,
            '\'' => return Some((content, chars.as_str())),
            '\\' => match chars.next()? {
                '0' => '\0',
                'n' => '\n',
                'r' => '\r',
                'Z' => '\x1a',
                other => other,
            },
            other => other,
        });
    }
}
