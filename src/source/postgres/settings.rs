//! The server settings that outboxd pins in its sessions.

/// The name and value of a server setting.
pub(super) type Setting<'v> = (&'static str, &'v str);

/// Settings that determine the text format of values. They are pinned because a role or a database
/// can override them.
pub(super) const TEXT_FORMAT: &[Setting<'_>] = &[
    ("DateStyle", "ISO, YMD"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("bytea_output", "hex"),
    ("extra_float_digits", "1"),
    ("lc_monetary", "C"),
    ("xmlbinary", "base64"),
    ("client_min_messages", "warning"),
];

/// Disables the timeouts that could end a statement or a session.
pub(super) const NO_TIMEOUTS: &[Setting<'_>] = &[
    ("statement_timeout", "0"),
    ("lock_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
    ("idle_session_timeout", "0"),
    ("transaction_timeout", "0"),
];

/// Has the server end a transaction whose client has sent nothing, or read nothing, for 20 s.
pub(super) const SILENCE_LIMITS: &str =
    "SET LOCAL idle_in_transaction_session_timeout = '20s'; SET LOCAL tcp_user_timeout = '20s'";

/// Overrides role, database and server settings that could delay or block outboxd's statements.
/// Queries fail instead of omitting rows that a row-level security policy hides. Writes do not wait
/// for synchronous standbys, because they would hang if one is unavailable. Constants in row
/// filters are printed in a format that every session parses the same way. JIT compilation would
/// take longer than the catalog queries themselves.
pub(super) const SQL_SESSION: &[Setting<'_>] = &[
    ("row_security", "off"),
    ("standard_conforming_strings", "on"),
    ("synchronous_commit", "local"),
    ("default_transaction_isolation", "read committed"),
    ("default_transaction_read_only", "off"),
    ("DateStyle", "ISO"),
    ("IntervalStyle", "postgres"),
    ("extra_float_digits", "1"),
    ("jit", "off"),
];

/// Settings for polling with many short statements. Indexes are used regardless of statistics.
/// Commits are asynchronous, because a lost mark only causes a duplicate. Parallel workers would
/// make a statement cost more than its duration, by which it is paced.
pub(super) const POLLING: &[Setting<'_>] = &[
    ("synchronous_commit", "off"),
    ("enable_seqscan", "off"),
    ("max_parallel_workers_per_gather", "0"),
];

/// Makes the server detect a lost client quickly.
pub(super) const FAST_KEEPALIVE: &[Setting<'_>] = &[
    ("tcp_keepalives_idle", "5"),
    ("tcp_keepalives_interval", "5"),
    ("tcp_keepalives_count", "3"),
    ("tcp_user_timeout", "15000"),
];

/// The time for which a setting applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SettingScope {
    Session,
    Transaction,
}

/// Returns a statement that applies the settings that the server knows, and returns no rows.
pub(super) fn apply_statement<'v>(
    settings: impl IntoIterator<Item = Setting<'v>>,
    scope: SettingScope,
) -> String {
    let rows = settings.into_iter().map(|(name, value)| {
        format!(
            "('{name}', {})",
            postgres_protocol::escape::escape_literal(value)
        )
    });
    format!(
        "SELECT FROM (VALUES {}) AS pinned (name, value)
         WHERE CASE WHEN pg_catalog.current_setting(name, true) IS NOT NULL
                    THEN pg_catalog.set_config(name, value, {}) IS NULL END;",
        rows.collect::<Vec<_>>().join(", "),
        scope == SettingScope::Transaction
    )
}
