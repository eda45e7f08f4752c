//! Dynamic data masking, Always Encrypted and row-level security.

use std::collections::{BTreeMap, BTreeSet};

use super::pattern::match_pattern;
use super::permissions::{WHOLE_DATABASE, securable};
use super::value::Value;
use super::wire::ResultSet;
use super::{DatabaseState, MockSqlServer, StatementResult};

const SELECT_RESTRICTIONS: &str = "SELECT N'user', USER_NAME(), HAS_PERMS_BY_NAME(QUOTENAME(DB_NAME()), 'DATABASE', 'UNMASK'), HAS_PERMS_BY_NAME(@P1, 'OBJECT', 'UNMASK'); SELECT N'column', c.name, c.encryption_type, c.is_masked, HAS_PERMS_BY_NAME(@P1, 'OBJECT', 'UNMASK', c.name, 'COLUMN'), c.is_computed, d.definition FROM sys.columns AS c LEFT JOIN sys.computed_columns AS d ON d.object_id = c.object_id AND d.column_id = c.column_id WHERE c.object_id = OBJECT_ID(@P1) AND (c.encryption_type IS NOT NULL OR c.is_masked = 1 OR c.is_computed = 1) ORDER BY c.column_id; SELECT N'predicate', SCHEMA_NAME(y.schema_id), y.name, p.predicate_type, p.operation FROM sys.security_predicates AS p JOIN sys.security_policies AS y ON y.object_id = p.object_id WHERE p.target_object_id = OBJECT_ID(@P1) AND y.is_enabled = 1 ORDER BY p.predicate_type";

/// A table's securable and the name of one of its columns.
type ColumnName = (String, String);

#[derive(Default)]
pub struct Protection {
    masked: BTreeSet<ColumnName>,
    encrypted: BTreeSet<ColumnName>,
    /// The parameter and the condition of each predicate function.
    functions: BTreeMap<String, (String, String)>,
    policies: Vec<Policy>,
    /// Whether `UNMASK` exists only for the whole database, as before SQL Server 2022.
    pub lacks_granular_unmask: bool,
}

/// A security policy with one filter predicate.
struct Policy {
    name: String,
    table: String,
    condition: String,
    is_enabled: bool,
}

/// Returns a value as the mask `default()` shows it.
pub(super) fn mask(value: &Value) -> Value {
    const YEAR_1900: i64 = -2_208_988_800 * 10_000_000;
    match value {
        Value::Null => Value::Null,
        Value::Number(_) => Value::Number(0),
        Value::Flag(_) => Value::Flag(false),
        Value::Id(_) => Value::Id(uuid::Uuid::nil()),
        Value::Time(_) => Value::Time(YEAR_1900),
        Value::Binary(_) => Value::Binary(vec![0]),
        _ => Value::Text("xxxx".to_owned()),
    }
}

/// Returns what a client without the key reads from an encrypted column.
pub(super) fn encrypt(value: &Value) -> Value {
    match value {
        Value::Null => Value::Null,
        _ => Value::Binary(
            [
                &[1],
                &openssl::sha::sha256(value.to_string().as_bytes())[..],
            ]
            .concat(),
        ),
    }
}

impl MockSqlServer {
    /// Encrypts a column, which on a real server takes a client that has the keys.
    pub fn encrypt_column(&self, table: &str, column: &str) {
        let mut state = self.state();
        state.on_table_altered(table);
        let name = (securable(table), column.to_owned());
        state.protection.encrypted.insert(name);
    }
}

impl DatabaseState {
    fn on_table_altered(&mut self, name: &str) {
        let tables = self.tables.iter_mut();
        for table in tables.filter(|table| securable(&table.name) == securable(name)) {
            table.schema_version += 1;
        }
    }

    pub(super) fn is_encrypted(&self, table: &str, column: &str) -> bool {
        let encrypted = &self.protection.encrypted;
        !encrypted.is_empty() && encrypted.contains(&(securable(table), column.to_owned()))
    }

    /// Returns whether the current user reads masked values from a column.
    pub(super) fn is_masked(&self, table: &str, column: &str) -> bool {
        let masked = &self.protection.masked;
        !masked.is_empty()
            && masked.contains(&(securable(table), column.to_owned()))
            && !self
                .permissions
                .has("UNMASK", &securable(table), Some(column))
    }

    fn enabled_policies(&self, table: &str) -> impl Iterator<Item = &Policy> {
        let policies = self.protection.policies.iter();
        policies.filter(move |it| it.is_enabled && it.table == securable(table))
    }

    /// Returns the policies of a table that the current user finds in the catalog.
    pub(super) fn visible_policies(&self, table: &str) -> impl Iterator<Item = &str> {
        let names = self.enabled_policies(table).map(|it| it.name.as_str());
        names.filter(|name| {
            self.permissions
                .has("VIEW DEFINITION", &securable(name), None)
        })
    }

    /// Returns the condition that a policy adds to each query of a table, for every user.
    pub(super) fn row_filter(&self, table: &str) -> Option<&str> {
        let policy = self.enabled_policies(table).next();
        policy.map(|policy| policy.condition.as_str())
    }
}

/// Runs an administrator's statement about masks or policies.
pub(super) fn alter(state: &mut DatabaseState, sql: &str) -> Option<()> {
    let parts = |pattern| match_pattern(pattern, sql);
    let protection = &mut state.protection;
    if let Some(it) =
        parts("ALTER TABLE {} ALTER COLUMN {} ADD MASKED WITH (FUNCTION = 'default()')")
    {
        protection
            .masked
            .insert((securable(it[0]), it[1].to_owned()));
        state.on_table_altered(it[0]);
    } else if let Some(it) = parts("ALTER TABLE {} ALTER COLUMN {} DROP MASKED") {
        protection
            .masked
            .remove(&(securable(it[0]), it[1].to_owned()));
        state.on_table_altered(it[0]);
    } else if let Some(it) = parts(
        "CREATE FUNCTION {}({} {}) RETURNS TABLE WITH SCHEMABINDING AS RETURN SELECT 1 AS accepted WHERE {}",
    ) {
        let function = (it[1].to_owned(), it[3].to_owned());
        protection.functions.insert(it[0].to_owned(), function);
    } else if let Some(it) = parts("CREATE SECURITY POLICY {} ADD FILTER PREDICATE {}({}) ON {}") {
        let (parameter, condition) = protection.functions.get(it[1])?;
        protection.policies.push(Policy {
            name: it[0].to_owned(),
            table: securable(it[3]),
            condition: condition.replace(parameter, it[2]),
            is_enabled: true,
        });
    } else if let Some(it) = parts("ALTER SECURITY POLICY {} WITH (STATE = {})") {
        let mut policies = protection.policies.iter_mut();
        policies.find(|policy| policy.name == it[0])?.is_enabled = it[1] == "ON";
    } else if let Some(it) = parts("DROP SECURITY POLICY {}") {
        protection.policies.retain(|policy| policy.name != it[0]);
    } else {
        protection.functions.remove(parts("DROP FUNCTION {}")?[0])?;
    }
    Some(())
}

pub(super) fn execute(state: &DatabaseState, sql: &str, values: &[Value]) -> StatementResult {
    if sql != SELECT_RESTRICTIONS {
        return None;
    }
    let (permissions, protection) = (&state.permissions, &state.protection);
    let table = securable(&values.first()?.to_string());
    let text = |text: &str| Value::Text(text.to_owned());
    let can_unmask = |column| match protection.lacks_granular_unmask {
        true => Value::Null,
        false => Value::Number(permissions.has("UNMASK", &table, column).into()),
    };
    let user = vec![
        text("user"),
        text(permissions.user_name()),
        Value::Number(permissions.has("UNMASK", WHOLE_DATABASE, None).into()),
        can_unmask(None),
    ];
    let columns = protection.masked.union(&protection.encrypted);
    let columns = columns.filter(|(owner, _)| *owner == table && state.is_visible(&table));
    let columns = columns.map(|name| {
        let is_encrypted = protection.encrypted.contains(name);
        vec![
            text("column"),
            text(&name.1),
            if is_encrypted {
                Value::Number(2)
            } else {
                Value::Null
            },
            Value::Flag(protection.masked.contains(name)),
            can_unmask(Some(&name.1)),
            Value::Flag(false),
            Value::Null,
        ]
    });
    let predicates = state.visible_policies(&table).filter_map(|policy| {
        let (schema, name) = policy.split_once('.')?;
        let filter = Value::Number(0);
        Some(vec![
            text("predicate"),
            text(schema),
            text(name),
            filter,
            Value::Null,
        ])
    });
    let results = [vec![user], columns.collect(), predicates.collect()];
    Some(Ok(results.map(ResultSet::from_rows).into()))
}
