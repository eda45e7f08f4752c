//! Users, their permissions, and the visibility of metadata.
//!
//! A permission on the database or a schema covers what it contains, and `DENY` overrides `GRANT`.
//! An object appears in the catalog only for a user who has a permission on it.

use std::collections::BTreeMap;

use super::sql::fail;
use super::wire::SqlError;
use super::{ADMINISTRATOR, DatabaseState, PASSWORD, USER};

/// The securable that stands for the database. Others are named `schema` or `schema.object`.
pub const WHOLE_DATABASE: &str = "";
pub const POSITION_TABLE: &str = "dbo.outboxd_position";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Grant,
    Deny,
    Revoke,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission {
    pub user: String,
    pub securable: String,
    pub name: String,
    pub column: Option<String>,
}

#[derive(Default)]
pub struct Permissions {
    /// The password of each user.
    pub(super) users: BTreeMap<String, String>,
    /// Whether each permission is granted, as opposed to denied.
    pub entries: BTreeMap<Permission, bool>,
    /// The user whose statement is running, or `None` for the administrator.
    pub(super) current_user: Option<String>,
    /// Whether [`USER`] gets the privileges for polling on each new table.
    grants_new_tables: bool,
}

/// Returns the securable for an object's name, which may be quoted or lack its schema.
pub fn securable(name: &str) -> String {
    let name = name.replace(['[', ']'], "").to_lowercase();
    match name.contains('.') {
        true => name,
        false => format!("dbo.{name}"),
    }
}

impl Permissions {
    /// Creates [`USER`] with the privileges that `outboxd setup` grants for polling.
    pub(super) fn with_polling_user() -> Self {
        let mut permissions = Self {
            users: [(USER.to_owned(), PASSWORD.to_owned())].into(),
            grants_new_tables: true,
            ..Self::default()
        };
        permissions.apply_to_user(Verb::Grant, &["VIEW DEFINITION"], WHOLE_DATABASE);
        permissions
    }

    pub(super) fn on_table_created(&mut self, table: &str) {
        if self.grants_new_tables {
            let privileges = ["SELECT", "UPDATE", "DELETE"];
            self.apply_to_user(Verb::Grant, &privileges, &securable(table));
        }
    }

    /// Moves the permissions of a renamed object, or removes those of a dropped one.
    pub(super) fn on_object_renamed(&mut self, old: &str, new: Option<&str>) {
        let (old, entries) = (securable(old), std::mem::take(&mut self.entries));
        let entries = entries.into_iter().filter_map(|(mut permission, state)| {
            if permission.securable == old {
                permission.securable = securable(new?);
            }
            Some((permission, state))
        });
        self.entries = entries.collect();
    }

    pub(super) fn apply_to_user(&mut self, verb: Verb, names: &[&str], securable: &str) {
        for name in names {
            let permission = Permission {
                user: USER.to_owned(),
                securable: securable.to_owned(),
                name: (*name).to_owned(),
                column: None,
            };
            self.apply(verb, permission);
        }
    }

    pub(super) fn apply(&mut self, verb: Verb, permission: Permission) {
        match verb {
            Verb::Revoke => self.entries.remove(&permission),
            verb => self.entries.insert(permission, verb == Verb::Grant),
        };
    }

    pub(super) fn accepts_login(&self, user: &str, password: &str) -> bool {
        (user, password) == (ADMINISTRATOR, PASSWORD)
            || self.users.get(user).is_some_and(|it| it == password)
    }

    pub(super) fn is_administrator(&self) -> bool {
        self.current_user.is_none()
    }

    /// Returns `USER_NAME()`.
    pub(super) fn user_name(&self) -> &str {
        self.current_user.as_deref().unwrap_or("dbo")
    }

    /// Returns the current user's entries on a securable and on those that contain it.
    fn covering(&self, securable: &str) -> impl Iterator<Item = (&Permission, &bool)> {
        let schema = securable.split('.').next().unwrap_or_default();
        let scopes = [WHOLE_DATABASE, schema, securable];
        self.entries.iter().filter(move |(it, _)| {
            it.user == self.user_name() && scopes.contains(&it.securable.as_str())
        })
    }

    /// Returns whether the current user has a permission on a whole securable, or on one column.
    pub(super) fn has(&self, name: &str, securable: &str, column: Option<&str>) -> bool {
        let column = column.map(str::to_lowercase);
        let entries = || self.covering(securable).filter(|(it, _)| it.name == name);
        let applies = |it: &Permission| it.column.is_none() || it.column == column;
        self.is_administrator()
            || entries().any(|(it, is_granted)| *is_granted && applies(it))
                && entries().all(|(it, is_granted)| *is_granted || column.is_some() && !applies(it))
    }

    pub(super) fn can_see(&self, securable: &str) -> bool {
        let entries = || self.covering(securable);
        self.is_administrator()
            || entries().any(|(it, is_granted)| *is_granted && it.name != "UNMASK")
                && entries().all(|(it, is_granted)| *is_granted || it.name != "VIEW DEFINITION")
    }

    /// Returns the number of the current user's grants on the securable itself.
    pub(super) fn count_grants(&self, securable: &str) -> usize {
        let entries = self.covering(securable);
        entries
            .filter(|(it, is_granted)| **is_granted && it.securable == securable)
            .count()
    }

    pub(super) fn require(
        &self,
        name: &str,
        securable: &str,
        column: Option<&str>,
    ) -> Result<(), SqlError> {
        match self.has(name, securable, column) {
            true => Ok(()),
            false => fail(
                229,
                format!("The {name} permission was denied on the object '{securable}'."),
            ),
        }
    }

    pub(super) fn require_administrator(&self) -> Result<(), SqlError> {
        match self.is_administrator() {
            true => Ok(()),
            false => fail(
                15247,
                "User does not have permission to perform this action.".into(),
            ),
        }
    }
}

impl DatabaseState {
    pub(super) fn has_object(&self, name: &str) -> bool {
        let mut tables = self.tables.iter().map(|table| table.name.clone());
        let instances = self.cdc.instances.iter();
        let mut change_tables = instances.map(|it| format!("cdc.{}_CT", it.name));
        match name {
            POSITION_TABLE => self.cdc.positions.is_some(),
            "cdc.change_tables" | "cdc.lsn_time_mapping" | "cdc.captured_columns" => {
                self.cdc.is_enabled
            }
            _ => {
                tables.any(|it| securable(&it) == name)
                    || change_tables.any(|it| securable(&it) == name)
            }
        }
    }

    /// Returns whether `OBJECT_ID` finds this name.
    pub(super) fn is_visible(&self, name: &str) -> bool {
        let name = securable(name);
        self.has_object(&name) && self.permissions.can_see(&name)
    }

    /// Checks a statement's permissions on the CDC tables and the position table. These statements
    /// are recognised by their text, so the interpreter does not check them.
    pub(super) fn authorise(&self, sql: &str) -> Result<(), SqlError> {
        if !sql.contains("cdc") && !sql.contains("outboxd_position") {
            return Ok(());
        }
        let code: String = sql.split('\'').step_by(2).collect();
        let words: Vec<&str> = code.split([' ', '(', ')', ';']).collect();
        for pair in words.windows(2) {
            let permission = match pair[0] {
                "FROM" if words[0] == "DELETE" => "DELETE",
                "FROM" | "JOIN" => "SELECT",
                "INTO" => "INSERT",
                "UPDATE" => "UPDATE",
                _ => continue,
            };
            let name = securable(pair[1]);
            if (name.starts_with("cdc.") || name == POSITION_TABLE) && self.has_object(&name) {
                self.permissions.require(permission, &name, None)?;
            }
        }
        Ok(())
    }
}
