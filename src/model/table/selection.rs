//! Classification of captured tables as outboxes, ignored tables or unsupported tables.

use std::fmt;
use std::sync::{Arc, LazyLock};

use fancy_regex::Regex;

use crate::model::{
    MatchError, Operations, PatternList, SentTimes, SourceTopics, TableFilter, TableName,
    UnmatchedEntry, UnroutedTables, WorkTable,
};

/// The rules that determine which tables are outboxes.
///
/// Debezium captures every table that the lists match and lets the transforms handle its changes.
/// outboxd relays outbox events and, from PostgreSQL's WAL, the changes of listed tables that no event
/// router handles. Both kinds of table count as outboxes.
#[derive(Debug, Clone)]
pub struct TableSelection {
    lists: TableFilter,
    /// Tables to ignore (`outboxd.tables.ignored`).
    ignored: PatternList,
    /// The columns from which the router builds an event. A table that has most of these columns
    /// is assumed to be an outbox.
    columns: Vec<String>,
    disposition: DispositionResolver,
    /// `None` if no table can be sent without the event router.
    unrouted: Option<UnroutedTables>,
    /// Tables that `heartbeat.action.query` writes to.
    heartbeat_tables: Vec<TableRef>,
    /// The signal table (`signal.data.collection`).
    signal_table: Option<TableRef>,
    source_topics: SourceTopics,
    /// The columns whose time zones a source must read with the facts about a table.
    pub(crate) sent_times: SentTimes,
    /// The SQL Server security policies that are declared not to restrict the connector's user.
    trusted_policies: Vec<String>,
    recognize_work_table: fn(&TableName) -> Option<WorkTable>,
}

/// The role of a table in a connector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TableKind {
    /// An outbox, whose rows are events.
    Outbox,
    /// A table that the lists exclude, or that lacks the outbox columns when no include list is
    /// set.
    Foreign,
    /// A captured table that can be ignored without losing data.
    PassedOver(IgnoreReason),
    /// A table that bypasses the router, and whose changes outboxd cannot send as Debezium does.
    SentAsItIs,
    /// A listed table that the router treats as an outbox but whose rows it cannot read.
    Unreadable,
}

/// The reason a captured table can be ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum IgnoreReason {
    /// The table is configured to be ignored, or is a maintenance tool's work table.
    AsSaid,
    /// The table exists to advance an idle slot.
    Heartbeats,
    /// The table receives Debezium signals.
    Signals,
    /// A transform drops the table's changes.
    Dropped,
    /// The publication does not publish the table's changes.
    Unpublished,
}

/// The effect of the transforms before the event router on a table's changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disposition {
    /// The changes reach the router.
    Routed,
    /// The changes bypass the router and are sent unmodified.
    AsTheyAre,
    /// The changes are dropped.
    Dropped,
}

type DispositionFn = dyn Fn(&TableName) -> Result<Disposition, MatchError> + Send + Sync;

/// A function that determines how a table's changes are handled.
#[derive(Clone)]
pub struct DispositionResolver(Arc<DispositionFn>);

impl DispositionResolver {
    /// Wraps the given function.
    pub fn new(
        resolve: impl Fn(&TableName) -> Result<Disposition, MatchError> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(resolve))
    }
}

impl fmt::Debug for DispositionResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DispositionResolver")
    }
}

/// A table name from SQL or a setting, optionally schema-qualified.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TableRef {
    schema: Option<String>,
    name: String,
}

impl TableRef {
    fn matches(&self, table: &TableName) -> bool {
        self.name == table.name && self.schema.iter().all(|schema| *schema == table.schema)
    }
}

impl TableSelection {
    pub(crate) const TRUSTED_POLICIES: &str = "outboxd.trusted.security.policies";

    /// Creates a selection that treats every table matched by `lists` as an outbox.
    pub fn new(lists: TableFilter) -> Self {
        Self {
            lists,
            ignored: PatternList::default(),
            columns: Vec::new(),
            disposition: DispositionResolver::new(|_| Ok(Disposition::Routed)),
            unrouted: None,
            heartbeat_tables: Vec::new(),
            signal_table: None,
            source_topics: SourceTopics::default(),
            sent_times: SentTimes::default(),
            trusted_policies: Vec::new(),
            recognize_work_table: WorkTable::recognize,
        }
    }

    /// Returns a text that differs between selections with different lists.
    pub(crate) fn signature(&self) -> String {
        format!("{}\n{}", self.lists.signature(), self.ignored.signature())
    }

    pub(crate) const fn source_topics(&self) -> &SourceTopics {
        &self.source_topics
    }

    pub(crate) fn set_source_topics(&mut self, topics: SourceTopics) {
        self.source_topics = topics;
    }

    pub(crate) fn trusts_policy(&self, policy: &TableName) -> bool {
        let (mut names, policy) = (self.trusted_policies.iter(), policy.to_string());
        names.any(|name| name.eq_ignore_ascii_case(&policy))
    }

    /// Sets the trusted policies from a comma-separated list of schema-qualified names.
    pub(crate) fn with_trusted_policies(self, list: &str) -> Self {
        Self {
            trusted_policies: list.split(',').map(|it| it.trim().to_owned()).collect(),
            ..self
        }
    }

    /// Ignores the work tables of MySQL's tools, instead of those of PostgreSQL's.
    pub(crate) fn on_mysql(self) -> Self {
        Self {
            recognize_work_table: WorkTable::recognize_on_mysql,
            ..self
        }
    }

    /// Ignores the matching tables, regardless of their columns.
    pub fn without(self, ignored: PatternList) -> Self {
        Self { ignored, ..self }
    }

    /// Registers Debezium's own tables: those that the `heartbeat` statement writes to
    /// (`heartbeat.action.query`) and the `signals` table (`signal.data.collection`).
    pub fn with_debezium_tables(self, heartbeat: &str, signals: &str) -> Self {
        let signals = signals.rsplit_once('.').map(|(schema, name)| TableRef {
            // Some connectors prefix the schema with the database name.
            schema: schema.rsplit('.').next().map(str::to_owned),
            name: name.to_owned(),
        });
        Self {
            heartbeat_tables: target_tables(heartbeat),
            signal_table: signals,
            ..self
        }
    }

    /// Identifies outboxes by the columns that the router reads and by how the transforms handle
    /// their changes.
    pub fn routed(self, mut columns: Vec<String>, disposition: DispositionResolver) -> Self {
        columns.sort();
        columns.dedup();
        Self {
            columns,
            disposition,
            ..self
        }
    }

    /// Sends the tables that bypass the event router as change events.
    pub(crate) fn with_unrouted(self, unrouted: UnroutedTables) -> Self {
        Self {
            unrouted: Some(unrouted),
            ..self
        }
    }

    pub(crate) const fn unrouted(&self) -> Option<&UnroutedTables> {
        self.unrouted.as_ref()
    }

    /// Returns whether the event router, or outboxd's own mapping, builds the records of any table.
    pub(crate) fn has_router(&self) -> bool {
        self.unrouted().is_none_or(|rules| rules.is_beside_router)
    }

    /// Returns whether any table can be sent as change events. A pattern need not match such a table.
    pub(crate) fn has_unrouted(&self) -> bool {
        self.unrouted.is_some() && (!self.lists.is_plain() || self.names_unrouted())
    }

    /// Returns whether the configuration alone shows that a table is sent as change events.
    pub(crate) fn names_unrouted(&self) -> bool {
        let is_unrouted = |name: &TableName| self.is_unrouted(name);
        !self.has_router() || self.lists.plain_names().iter().any(is_unrouted)
    }

    /// Returns the wanted operations before the tables are known. Any name stands for a pattern.
    pub(crate) fn expected_operations(&self) -> Operations {
        let mut names = self.named_outboxes().unwrap_or_default();
        if !self.lists.is_plain() && !self.has_router() {
            names.push(TableName {
                schema: "public".to_owned(),
                name: "outbox".to_owned(),
            });
        }

        let operations = names.iter().map(|name| self.wanted_operations(name));
        operations.fold(Operations::INSERTS, Operations::union)
    }

    /// Returns whether cleanup may delete an outbox's rows. Its deletes must produce no record, and
    /// a table that bypasses a router may hold the application's own data.
    pub(crate) fn allows_cleanup(&self, table: &TableName) -> bool {
        if self.has_router() {
            !self.is_unrouted(table)
        } else {
            !self.wanted_operations(table).deletes
        }
    }

    /// Returns whether an outbox with this name is sent as change events. Without a router, that
    /// includes partitions and former names which the lists do not match.
    pub(crate) fn is_unrouted(&self, table: &TableName) -> bool {
        !self.has_router() || self.is_listed_unrouted(table)
    }

    fn is_listed_unrouted(&self, table: &TableName) -> bool {
        // No other table is an outbox regardless of its columns.
        self.unrouted.is_some() && self.classify(table, false) == Ok(TableKind::Outbox)
    }

    /// Returns the operations on an outbox that can produce a record.
    pub(crate) fn wanted_operations(&self, table: &TableName) -> Operations {
        match self.unrouted().filter(|_| self.is_unrouted(table)) {
            Some(rules) => (rules.operations)(table).unwrap_or(Operations::ALL),
            None => Operations::INSERTS,
        }
    }

    /// Returns the option that keeps a table which bypasses the router from being sent.
    pub(crate) fn unsupported_option(&self, table: &TableName) -> Option<String> {
        (self.unrouted()?.operations)(table).err()
    }

    /// Returns whether the settings name the columns that identify an outbox.
    pub(crate) fn names_columns(&self) -> bool {
        !self.columns.is_empty()
    }

    /// Returns whether a table has enough of the outbox columns to be considered an outbox. If the
    /// settings name none, every table has.
    pub fn resembles_outbox(&self, has_column: impl Fn(&str) -> bool) -> bool {
        let matching_columns = self.columns.iter().filter(|column| has_column(column));
        matching_columns.count() * 2 > self.columns.len() || self.columns.is_empty()
    }

    /// Classifies a table by its name and columns.
    ///
    /// # Errors
    /// Fails if a pattern exceeds the backtracking limit, because there is no safe default.
    pub fn kind(
        &self,
        table: &TableName,
        has_column: impl Fn(&str) -> bool,
    ) -> Result<TableKind, MatchError> {
        self.classify(table, self.resembles_outbox(has_column))
    }

    /// Classifies a table by name only, assuming that any outbox has the required columns.
    ///
    /// # Errors
    /// See [`kind`](Self::kind).
    pub fn kind_by_name(&self, table: &TableName) -> Result<TableKind, MatchError> {
        match self.classify(table, false)? {
            TableKind::Unreadable => Ok(TableKind::Outbox),
            TableKind::Foreign if self.lists.includes(table)? => Ok(TableKind::Outbox),
            kind => Ok(kind),
        }
    }

    fn classify(&self, table: &TableName, resembles_outbox: bool) -> Result<TableKind, MatchError> {
        if !self.lists.includes(table)? {
            return Ok(TableKind::Foreign);
        }
        if self.ignored.matches(&table.to_string())? || self.work_table(table).is_some() {
            return Ok(TableKind::PassedOver(IgnoreReason::AsSaid));
        }
        let disposition = (self.disposition.0)(table)?;
        let ignore_reason = if resembles_outbox || !self.has_router() {
            None
        } else {
            self.debezium_ignore_reason(table, disposition)
        };

        // If a table with the router's columns bypasses it, the predicate is probably wrong.
        let sends_changes = |rules: &UnroutedTables| {
            !(rules.is_beside_router && resembles_outbox) && (rules.operations)(table).is_ok()
        };
        Ok(match (disposition, ignore_reason) {
            (Disposition::Dropped, _) => TableKind::PassedOver(IgnoreReason::Dropped),
            (_, Some(ignore_reason)) => TableKind::PassedOver(ignore_reason),
            (Disposition::AsTheyAre, None) if self.unrouted().is_some_and(sends_changes) => {
                TableKind::Outbox
            }
            (Disposition::AsTheyAre, None) => TableKind::SentAsItIs,
            (Disposition::Routed, None) if resembles_outbox => TableKind::Outbox,
            (Disposition::Routed, None) if self.lists.has_include_list() => TableKind::Unreadable,
            (Disposition::Routed, None) => TableKind::Foreign,
        })
    }

    /// Returns whether the configuration covers this table, as either captured or ignored. A work
    /// table's rows are always ignored, even if it later becomes the outbox, unless it is the
    /// original table.
    pub(crate) fn covers(&self, table: &TableName) -> Result<bool, MatchError> {
        let is_covered = match self.work_table(table) {
            Some(work_table) => !work_table.is_original,
            None => self.lists.includes(table)?,
        };
        Ok(is_covered || self.ignored.matches(&table.to_string())?)
    }

    /// Returns whether the table is known to be a work table, or to be listed as ignored.
    pub(crate) fn is_ignored(&self, table: &TableName) -> bool {
        self.work_table(table).is_some() || self.ignored.matches(&table.to_string()) == Ok(true)
    }

    /// Returns the work table with this name, unless `table.include.list` lists it by literal name.
    pub(crate) fn work_table(&self, table: &TableName) -> Option<WorkTable> {
        (self.recognize_work_table)(table).filter(|_| {
            let (names, table) = (self.lists.plain_names(), table.to_string());
            let mut names = names.iter().map(ToString::to_string);
            !names.any(|name| name.eq_ignore_ascii_case(&table))
        })
    }

    /// Returns the reason to ignore the table if it is one of Debezium's own.
    fn debezium_ignore_reason(
        &self,
        table: &TableName,
        disposition: Disposition,
    ) -> Option<IgnoreReason> {
        if self
            .signal_table
            .iter()
            .any(|signals| signals.matches(table))
        {
            return Some(IgnoreReason::Signals);
        }
        let name = table.name.to_lowercase();
        // Another client may write the heartbeats. If the table is routed, Debezium would send
        // nothing from it, so it is safe to ignore. Otherwise its name must also mention Debezium.
        let has_heartbeat_name = name.contains("heartbeat")
            && (disposition == Disposition::Routed
                || name.contains("debezium")
                || name.contains("dbz"));
        let is_heartbeat_target = self
            .heartbeat_tables
            .iter()
            .any(|target| target.matches(table));
        (is_heartbeat_target || has_heartbeat_name).then_some(IgnoreReason::Heartbeats)
    }

    /// Returns whether rows published under this table or partition name are outbox events.
    ///
    /// # Errors
    /// See [`kind`](Self::kind).
    pub fn includes(&self, table: &TableName) -> Result<bool, MatchError> {
        Ok(self.classify(table, true)? == TableKind::Outbox || self.is_listed_unrouted(table))
    }

    /// Returns the tables named literally in `table.include.list`, each classified by name
    /// only.
    ///
    /// # Errors
    /// See [`kind`](Self::kind).
    pub fn plain_names(&self) -> Result<Vec<(TableName, TableKind)>, MatchError> {
        let names = self.lists.plain_names().into_iter();
        let entries = names.map(|name| {
            let kind = self.kind_by_name(&name)?;
            Ok((name, kind))
        });
        entries.collect()
    }

    /// Returns the unqualified names that a captured table can have, apart from their case, or `None`
    /// if that takes a pattern.
    pub(crate) fn possible_names(&self) -> Option<Vec<String>> {
        let names = self.lists.plain_names().into_iter().map(|table| table.name);
        self.lists.is_plain().then(|| names.collect())
    }

    /// Returns the outboxes that `table.include.list` lists by literal name, except those that
    /// bypass a router.
    ///
    /// # Errors
    /// See [`kind`](Self::kind).
    pub fn named_outboxes(&self) -> Result<Vec<TableName>, MatchError> {
        let names = self.plain_names()?.into_iter();
        let outboxes = names.filter(|(name, kind)| {
            *kind == TableKind::Outbox && !(self.has_router() && self.is_unrouted(name))
        });
        Ok(outboxes.map(|(name, _)| name).collect())
    }

    /// Returns the result of [`TableFilter::unmatched`], excluding ignored tables.
    ///
    /// # Errors
    /// See [`kind`](Self::kind).
    pub fn unmatched(&self, tables: &[&TableName]) -> Result<Vec<UnmatchedEntry>, MatchError> {
        let mut unmatched = self.lists.unmatched(tables)?;
        for (name, kind) in self.plain_names()? {
            if matches!(kind, TableKind::PassedOver(_)) {
                let is_same_table = |entry: &str| entry.replace('\\', "") == name.to_string();
                unmatched.retain(|unmatched| !is_same_table(&unmatched.entry));
            }
        }
        Ok(unmatched)
    }

    /// See [`TableFilter::position`].
    pub(crate) fn position(&self, table: &TableName) -> Option<usize> {
        self.lists.position(table)
    }

    /// Returns whether the selection is based on an include list.
    pub fn has_include_list(&self) -> bool {
        self.lists.has_include_list()
    }
}

/// Returns the tables that a statement writes to.
fn target_tables(sql: &str) -> Vec<TableRef> {
    /// Captures the optional schema and the table name, each of which may be quoted.
    const TARGET: &str = r#"(?i)\b(?:insert\s+into|merge\s+into|delete\s+from|update)\s+(?:only\s+)?(?:("(?:[^"]|"")+"|[\w$]+)\s*\.\s*)?("(?:[^"]|"")+"|[\w$]+)"#;
    static TARGET_REGEX: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(TARGET).ok());
    // Most connectors have no heartbeat statement, and compiling the pattern slows their start.
    if sql.is_empty() {
        return Vec::new();
    }
    let unquote = |name: &str| match name
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
    {
        Some(quoted) => quoted.replace("\"\"", "\""),
        None => name.to_lowercase(),
    };
    let captures = TARGET_REGEX
        .iter()
        .flat_map(|regex| regex.captures_iter(sql));
    captures
        .filter_map(|captures| {
            let captures = captures.ok()?;
            Some(TableRef {
                schema: captures.get(1).map(|schema| unquote(schema.as_str())),
                name: unquote(captures.get(2)?.as_str()),
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTBOX: &[&str] = &["id", "aggregatetype", "aggregateid", "payload"];
    const ORDERS: &[&str] = &["id", "payload", "total"];

    fn table(name: &str) -> TableName {
        TableName {
            schema: "public".to_owned(),
            name: name.to_owned(),
        }
    }

    fn selection(list: Option<&str>, disposition: Disposition) -> TableSelection {
        let columns = ["aggregateid", "aggregatetype", "payload"];
        let lists = TableFilter::new(list, None).unwrap();
        let disposition = DispositionResolver::new(move |table| match table.name.as_str() {
            "outbox" => Ok(Disposition::Routed),
            _ => Ok(disposition),
        });
        TableSelection::new(lists)
            .routed(columns.map(str::to_owned).to_vec(), disposition)
            .with_debezium_tables("UPDATE beats SET ts = now()", "public.signals")
            .without(PatternList::new("public.old_.*").unwrap())
    }

    #[test]
    fn table_is_classified_by_lists_transforms_and_columns() {
        use super::IgnoreReason::{AsSaid, Dropped, Heartbeats, Signals};
        use super::TableKind::{Foreign, Outbox, PassedOver, SentAsItIs, Unreadable};
        let all = Some("public.*");
        for (list, disposition, name, columns, expected) in [
            (all, Disposition::Routed, "outbox", OUTBOX, Outbox),
            (None, Disposition::Routed, "outbox", OUTBOX, Outbox),
            (
                Some("public.x"),
                Disposition::Routed,
                "outbox",
                OUTBOX,
                Foreign,
            ),
            (all, Disposition::Routed, "outbox_2", OUTBOX, Outbox),
            (all, Disposition::AsTheyAre, "outbox_2", OUTBOX, SentAsItIs),
            (
                all,
                Disposition::Routed,
                "old_outbox",
                OUTBOX,
                PassedOver(AsSaid),
            ),
            (all, Disposition::Routed, "orders", ORDERS, Unreadable),
            (None, Disposition::Routed, "orders", ORDERS, Foreign),
            (all, Disposition::AsTheyAre, "orders", ORDERS, SentAsItIs),
            (None, Disposition::AsTheyAre, "orders", ORDERS, SentAsItIs),
            (
                all,
                Disposition::Dropped,
                "orders",
                ORDERS,
                PassedOver(Dropped),
            ),
            (
                all,
                Disposition::Routed,
                "beats",
                ORDERS,
                PassedOver(Heartbeats),
            ),
            (
                all,
                Disposition::AsTheyAre,
                "beats",
                ORDERS,
                PassedOver(Heartbeats),
            ),
            // Outbox events that an application writes to advance the slot are still delivered.
            (all, Disposition::Routed, "beats", OUTBOX, Outbox),
            (
                all,
                Disposition::Routed,
                "signals",
                ORDERS,
                PassedOver(Signals),
            ),
            (
                all,
                Disposition::Routed,
                "heartbeat",
                ORDERS,
                PassedOver(Heartbeats),
            ),
            (all, Disposition::AsTheyAre, "heartbeat", ORDERS, SentAsItIs),
            (
                all,
                Disposition::AsTheyAre,
                "dbz_heartbeat",
                ORDERS,
                PassedOver(Heartbeats),
            ),
        ] {
            let kind = selection(list, disposition)
                .kind(&table(name), |column| columns.contains(&column))
                .unwrap();
            assert_eq!(kind, expected, "{list:?} {disposition:?} {name}");
        }
    }

    #[test]
    fn work_table_is_an_outbox_only_if_listed_by_name() {
        let shadow = table("pgosc_st_outbox_a1b2c3");
        for (list, expected) in [
            (None, false),
            (Some("public..*outbox.*"), false),
            (Some(r"public.outbox,public\.PGOSC_st_outbox_a1b2c3"), true),
        ] {
            let selection = selection(list, Disposition::Routed);
            assert_eq!(selection.includes(&shadow), Ok(expected), "{list:?}");
        }
    }

    #[test]
    fn listed_name_defaults_to_outbox_unless_ignored() {
        let selection = selection(
            Some("public.outbox,public.beats,public.orders"),
            Disposition::Routed,
        );
        let names = selection.plain_names().unwrap();
        let kinds: Vec<TableKind> = names.iter().map(|(_, kind)| *kind).collect();
        let heartbeat_kind = TableKind::PassedOver(IgnoreReason::Heartbeats);
        assert_eq!(
            kinds,
            [TableKind::Outbox, heartbeat_kind, TableKind::Outbox]
        );
        let unmatched = selection.unmatched(&[&table("outbox")]).unwrap();
        let entries: Vec<&str> = unmatched.iter().map(|entry| entry.entry.as_str()).collect();
        assert_eq!(entries, ["public.orders"]);
    }

    #[test]
    fn target_tables_are_extracted_from_statement() {
        let table_ref = |schema: Option<&str>, name: &str| TableRef {
            schema: schema.map(str::to_owned),
            name: name.to_owned(),
        };
        for (sql, expected) in [
            (
                "INSERT INTO Debezium_Heartbeat (id) VALUES (1) ON CONFLICT (id) DO NOTHING",
                vec![table_ref(None, "debezium_heartbeat")],
            ),
            (
                "update only \"App\" . \"Beat\"\"s\" set ts = (SELECT max(ts) FROM orders)",
                vec![table_ref(Some("App"), "Beat\"s")],
            ),
            (
                "DELETE FROM dbz.beats; INSERT\nINTO dbz.beats VALUES (now())",
                vec![
                    table_ref(Some("dbz"), "beats"),
                    table_ref(Some("dbz"), "beats"),
                ],
            ),
            (
                "SELECT pg_logical_emit_message(false, 'heartbeat', '')",
                vec![],
            ),
            ("", vec![]),
        ] {
            assert_eq!(target_tables(sql), expected, "{sql}");
        }
    }
}
