//! Built-in functions and arithmetic operators.

use super::super::now;
use super::super::permissions::{WHOLE_DATABASE, securable};
use super::super::value::Value::{Binary, Id, Null, Number, Text, Time};
use super::super::value::{DataType, Value};
use super::convert::{coerce, to_bytes};
use super::execute::Batch;
use super::{Result, fail};

const NAMES: &str = "+ - * / % & COALESCE CONCAT DATALENGTH DATEADD DATEDIFF DATEDIFF_BIG GETDATE \
    GETUTCDATE HASHBYTES HAS_PERMS_BY_NAME ISJSON ISNULL JSON_VALUE LEFT LEN LOWER \
    NEWID NEWSEQUENTIALID OBJECT_ID SCOPE_IDENTITY SUBSTRING SYSDATETIME SYSDATETIMEOFFSET \
    SYSUTCDATETIME UPPER USER_NAME DB_NAME QUOTENAME";

pub fn exists(name: &str) -> bool {
    NAMES.split(' ').any(|other| other == name)
}

fn ticks_per(unit: &str) -> Result<i64> {
    Ok(10_000
        * match unit {
            "MILLISECOND" => 1,
            "SECOND" => 1000,
            "MINUTE" => 60_000,
            "HOUR" => 3_600_000,
            "DAY" => 86_400_000,
            _ => {
                return fail(
                    155,
                    format!("'{unit}' is not a recognized datepart option."),
                );
            }
        })
}

/// Parses a JSON object or array. SQL Server accepts no other value at the top level.
fn parse_json(text: &str) -> Option<serde_json::Value> {
    let json = serde_json::from_str::<serde_json::Value>(text).ok();
    json.filter(|json| json.is_object() || json.is_array())
}

/// Returns the scalar at a path of member names, in lax mode.
fn json_value(text: &str, path: &str) -> Result<Value> {
    let Some(json) = parse_json(text) else {
        return fail(13609, "JSON text is not properly formatted.".into());
    };
    let (mut node, mut rest) = (&json, path.trim_start_matches('$'));
    while let Some(step) = rest.strip_prefix('.') {
        let mut quoted = serde_json::Deserializer::from_str(step).into_iter::<String>();
        let (name, length) = match quoted.next() {
            Some(Ok(name)) => (name, quoted.byte_offset()),
            _ => step
                .split('.')
                .next()
                .map(|name| (name.to_owned(), name.len()))
                .unwrap(),
        };
        (node, rest) = (
            node.get(name).unwrap_or(&serde_json::Value::Null),
            &step[length..],
        );
    }
    Ok(match node {
        serde_json::Value::String(text) if text.encode_utf16().count() <= 4000 => {
            Text(text.clone())
        }
        serde_json::Value::Number(_) | serde_json::Value::Bool(_) => Text(node.to_string()),
        _ => Null,
    })
}

impl Batch<'_> {
    pub fn call(&self, name: &str, arguments: &[Value]) -> Result<Value> {
        let size = |number: &i64| usize::try_from(*number).unwrap_or_default();
        let permissions = &self.database.permissions;
        Ok(match (name, arguments) {
            ("COALESCE" | "ISNULL", _) => arguments
                .iter()
                .find(|it| !it.is_null())
                .cloned()
                .unwrap_or(Null),
            ("CONCAT", _) => Text(
                arguments
                    .iter()
                    .filter(|it| !it.is_null())
                    .map(Value::to_string)
                    .collect(),
            ),
            _ if arguments.iter().any(Value::is_null) => Null,
            ("+", [Text(a), Text(b)]) => Text(format!("{a}{b}")),
            ("+", [Number(a), Number(b)]) => Number(a + b),
            ("-", [Number(a), Number(b)]) => Number(a - b),
            ("*", [Number(a), Number(b)]) => Number(a * b),
            ("/" | "%", [_, Number(0)]) => {
                return fail(8134, "Divide by zero error encountered.".into());
            }
            ("/", [Number(a), Number(b)]) => Number(a / b),
            ("%", [Number(a), Number(b)]) => Number(a % b),
            ("&", [Number(a), Number(b)]) => Number(a & b),
            ("GETUTCDATE" | "SYSDATETIMEOFFSET" | "SYSUTCDATETIME", []) => now(),
            ("GETDATE" | "SYSDATETIME", []) => {
                let offset = Number(self.database.utc_offset);
                self.call("DATEADD", &[Text("MINUTE".to_owned()), offset, now()])?
            }
            ("DATEADD", [Text(unit), Number(count), time]) => {
                match coerce(time, DataType::Time, 0)? {
                    Time(time) => Time(time + count * ticks_per(unit)?),
                    other => other,
                }
            }
            ("DATEDIFF" | "DATEDIFF_BIG", [unit, from @ Text(_), until]) => self.call(
                name,
                &[
                    unit.clone(),
                    coerce(from, DataType::Time, 0)?,
                    until.clone(),
                ],
            )?,
            ("DATEDIFF" | "DATEDIFF_BIG", [Text(unit), Time(from), Time(until)]) => {
                Number(until.div_euclid(ticks_per(unit)?) - from.div_euclid(ticks_per(unit)?))
            }
            ("NEWID" | "NEWSEQUENTIALID", []) => Id(uuid::Uuid::new_v4()),
            ("UPPER", [value]) => Text(value.to_string().to_uppercase()),
            ("LOWER", [value]) => Text(value.to_string().to_lowercase()),
            ("LEN", [value]) => Value::count(value.to_string().trim_end().chars().count()),
            ("DATALENGTH", [value]) => Value::count(to_bytes(value).len()),
            ("LEFT", [Text(text), Number(length)]) => {
                Text(text.chars().take(size(length)).collect())
            }
            ("SUBSTRING", [Text(text), Number(start), Number(length)]) => Text(
                text.chars()
                    .skip(size(&(start - 1)))
                    .take(size(length))
                    .collect(),
            ),
            ("SUBSTRING", [Binary(bytes), Number(start), Number(length)]) => Binary(
                bytes
                    .iter()
                    .skip(size(&(start - 1)))
                    .take(size(length))
                    .copied()
                    .collect(),
            ),
            ("HASHBYTES", [_, value]) => Binary(openssl::sha::sha256(&to_bytes(value)).into()),
            ("ISJSON", [Text(text)]) => Number(parse_json(text).is_some().into()),
            ("JSON_VALUE", [Text(text), Text(path)]) => json_value(text, path)?,
            ("USER_NAME", []) => Text(permissions.user_name().to_owned()),
            ("DB_NAME", []) => Text(self.database.name.clone()),
            ("QUOTENAME", [Text(name)]) => Text(format!("[{}]", name.replace(']', "]]"))),
            ("SCOPE_IDENTITY", []) => self.last_identity.clone(),
            ("OBJECT_ID", [Text(name)]) if self.database.is_visible(name) => Number(1),
            ("OBJECT_ID", [Text(_)]) => Null,
            ("HAS_PERMS_BY_NAME", [_, Text(class), Text(permission)]) if class == "DATABASE" => {
                Number(permissions.has(permission, WHOLE_DATABASE, None).into())
            }
            // Brackets around a column's name are not removed.
            ("HAS_PERMS_BY_NAME", [Text(name), _, Text(permission), column @ ..]) => {
                let (name, column) = (securable(name), column.first().map(Value::to_string));
                let is_granted = permissions.has(permission, &name, column.as_deref());
                Number((is_granted && self.database.has_object(&name)).into())
            }
            _ => {
                return fail(
                    8116,
                    format!("An argument's data type is invalid for {name}."),
                );
            }
        })
    }
}
