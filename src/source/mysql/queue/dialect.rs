//! MySQL's syntax for the shared queue code.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use uuid::Uuid;

use crate::model::{JsonPath, TypeOid, Zone, parse_binary_id};
use crate::source::mysql::connection::{literal, quote, quote_table};
use crate::source::poll::TableMapping;
use crate::source::sql::Dialect;
use crate::source::table::Table;

pub(in crate::source::mysql) struct MySql;

/// Returns an expression's text as bytes. The usual collations ignore case, accents or trailing
/// spaces, all of which distinguish keys and topics.
pub(super) fn exact(expression: &str) -> String {
    format!("CAST(CONVERT({expression} USING utf8mb4) AS BINARY)")
}

fn type_of(table: &Table, quoted: &str) -> Option<TypeOid> {
    let mut columns = table.relation.columns.iter();
    Some(columns.find(|it| quote(&it.name) == quoted)?.type_oid)
}

/// Returns the bytes that a text can stand for. It can be in hexadecimal, a UUID, in the form of a
/// record's header, or the value itself.
fn binary_forms(text: &str) -> Vec<Vec<u8>> {
    let digits = text.strip_prefix("\\x").or(text.strip_prefix("0x"));
    let bytes = digits.and_then(|digits| hex::decode(digits).ok());
    match bytes.or_else(|| parse_binary_id(text.as_bytes()).map(Vec::from)) {
        Some(bytes) => vec![bytes],
        None => Vec::from_iter(STANDARD.decode(text).into_iter().chain([text.into()])),
    }
}

fn is_in(expression: &str, values: impl Iterator<Item = String>) -> String {
    match Vec::from_iter(values).join(", ") {
        list if list.is_empty() => "1 = 0".to_owned(),
        list => format!("{expression} IN ({list})"),
    }
}

/// Returns the condition that a quoted column has one of these values, which are user input of any
/// form. It can use an index.
pub(in crate::source::mysql) fn has_value(table: &Table, column: &str, texts: &[String]) -> String {
    let literals = || texts.iter().map(|text| literal(text));
    let is_exact = || is_in(&MySql.text(table, column), literals());
    match type_of(table, column) {
        Some(TypeOid::BYTEA) => {
            let values = texts.iter().flat_map(|text| binary_forms(text));
            is_in(column, values.map(|it| format!("X'{}'", hex::encode(it))))
        }
        Some(TypeOid::INT2 | TypeOid::INT4 | TypeOid::INT8) => {
            let numbers = texts.iter().filter_map(|text| text.parse::<i128>().ok());
            // A record shows the upper half of BIGINT UNSIGNED as negative numbers.
            let unsigned = numbers
                .clone()
                .filter(|it| *it < 0)
                .map(|it| it + (1 << 64));
            is_in(column, numbers.chain(unsigned).map(|it| it.to_string()))
        }
        Some(TypeOid::UUID) => {
            let values = texts.iter().filter_map(|text| Uuid::try_parse(text).ok());
            is_in(column, values.map(|it| format!("'{it}'")))
        }
        // Any other text might not exist in the column's character set, which is an error.
        Some(TypeOid::VARCHAR) if texts.iter().all(|text| text.is_ascii()) => {
            format!("({} AND {})", is_in(column, literals()), is_exact())
        }
        _ => is_exact(),
    }
}

impl MySql {
    /// Returns a binary value in the text format of rows.
    fn hex_text(expression: &str) -> String {
        format!("CONCAT({}, LOWER(HEX({expression})))", literal("\\x"))
    }

    /// See [`Dialect::json_field`].
    pub(in crate::source::mysql) fn extract_field(&self, column: &str, path: &JsonPath) -> String {
        let fields = path.fields().iter();
        let path: String = fields
            .map(|field| format!(".{}", serde_json::Value::from(field.as_str())))
            .collect();
        let path = literal(&format!("${path}"));
        let json = self.cast_to_text(column);
        let field = format!("JSON_EXTRACT({json}, {path})");
        // `JSON_EXTRACT` fails on invalid JSON, so one such row would stop all reads.
        exact(&format!(
            "CASE WHEN NOT JSON_VALID({json}) THEN NULL WHEN JSON_TYPE({field}) <> 'NULL' THEN JSON_UNQUOTE({field}) END"
        ))
    }
}

impl Dialect for MySql {
    fn quote(&self, name: &str) -> String {
        quote(name)
    }

    fn literal(&self, text: &str) -> String {
        literal(text)
    }

    fn table(&self, table: &Table) -> String {
        quote_table(table.name())
    }

    fn true_value(&self) -> &'static str {
        "1"
    }

    fn is_unset(&self, column: &str, is_nullable: bool) -> String {
        match is_nullable {
            true => format!("({column} = 0 OR {column} IS NULL)"),
            false => format!("{column} = 0"),
        }
    }

    fn sorts_nulls_first(&self) -> bool {
        true
    }

    fn now(&self, zone: Option<&Zone>) -> String {
        match zone {
            None | Some(Zone::Database) => "NOW(6)".to_owned(),
            Some(Zone::Utc) => "UTC_TIMESTAMP(6)".to_owned(),
            Some(Zone::Named(name)) => {
                format!("CONVERT_TZ(UTC_TIMESTAMP(6), '+00:00', {})", literal(name))
            }
        }
    }

    fn days_before(&self, time: &str, days: u32) -> String {
        format!("({time} - INTERVAL {days} DAY)")
    }

    fn add_minutes(&self, time: &str, minutes: i32) -> String {
        format!("({time} + INTERVAL {minutes} MINUTE)")
    }

    fn age(&self, column: &str, zone: Option<&Zone>) -> String {
        match zone {
            Some(_) => format!(
                "TIMESTAMPDIFF(MICROSECOND, {column}, {}) / 1000",
                self.now(zone)
            ),
            // A difference of local times would include a change of the clocks.
            None => format!(
                "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) / 1000 - UNIX_TIMESTAMP({column}) * 1000"
            ),
        }
    }

    fn utc_offset(&self, zone: &Zone) -> String {
        format!(
            "TIMESTAMPDIFF(SECOND, UTC_TIMESTAMP(6), {})",
            self.now(Some(zone))
        )
    }

    fn text(&self, table: &Table, column: &str) -> String {
        exact(&match type_of(table, column) {
            Some(TypeOid::BYTEA) => Self::hex_text(column),
            Some(TypeOid::BOOL) => format!("ELT(({column} <> 0) + 1, 'f', 't')"),
            // The addition removes the padding of ZEROFILL.
            Some(TypeOid::INT2 | TypeOid::INT4 | TypeOid::INT8) => format!("{column} + 0"),
            _ => column.to_owned(),
        })
    }

    fn cast_to_text(&self, expression: &str) -> String {
        format!("CONVERT({expression} USING utf8mb4)")
    }

    fn term(&self, table: &Table, column: String) -> String {
        self.text(table, &column)
    }

    fn concatenate(&self, values: &[String]) -> String {
        // Otherwise, the result could have the character set of a column.
        let values = Vec::from_iter(values.iter().map(|it| self.cast_to_text(it)));
        format!("CONCAT_WS('', {})", values.join(", "))
    }

    fn describe(&self, table: &str, expression: &str) -> String {
        // Numbers and times have the character set `binary` too, but a coercibility of 5.
        let value = format!("MAX({expression})");
        format!(
            "SELECT IF(CHARSET({value}) = 'binary' AND COERCIBILITY({value}) < 5, 'bytea', 'text') FROM {table} WHERE 1 = 0"
        )
    }

    fn output_bytes(&self, expression: String) -> String {
        Self::hex_text(&expression)
    }

    fn lower_text(&self, column: &str) -> String {
        // The text of a BIT(1) is a control character.
        format!(
            "CASE {} WHEN X'00' THEN '0' WHEN X'01' THEN '1' ELSE LOWER(RTRIM({})) END",
            exact(column),
            self.cast_to_text(column)
        )
    }

    fn json_field(&self, _: &TableMapping, column: &str, path: &JsonPath) -> String {
        self.extract_field(column, path)
    }

    fn has_id(&self, table: &Table, column: &str, ids: &[String]) -> String {
        has_value(table, column, ids)
    }

    fn has_other_key(&self, key: &str, from_where: &str) -> String {
        // The server can index a derived table only by values of a limited length.
        let digest = format!("UNHEX(SHA2({key}, 224))");
        format!(
            "({key} IS NULL OR {digest} NOT IN (SELECT outboxd_key FROM (SELECT DISTINCT {digest} AS outboxd_key FROM {from_where}) AS outboxd_held WHERE outboxd_key IS NOT NULL))"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_id_can_be_given_in_any_of_its_forms() {
        let id = Uuid::from_u128(0x3f2c_8a10_0000_4000_8000_1122_3344_5500);
        let (bytes, digits) = (id.as_bytes().to_vec(), id.simple().to_string());
        for text in [
            id.to_string(),
            format!("\\x{digits}"),
            format!("0x{digits}"),
            STANDARD.encode(&bytes),
        ] {
            assert_eq!(binary_forms(&text), [&bytes[..]], "{text}");
        }
        assert_eq!(binary_forms("it's"), [b"it's"]);
    }
}
