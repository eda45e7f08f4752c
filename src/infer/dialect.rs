//! The differences between the SQL of PostgreSQL, SQL Server and MySQL.

use std::fmt::Write;

use crate::source::mysql::connection::quote;
use crate::source::sqlserver::bracketed;

/// The keywords that PostgreSQL does not accept as unquoted column names.
const RESERVED: &str = "all analyse analyze and any array as asc asymmetric authorization binary \
    both case cast check collate collation column concurrently constraint create cross \
    current_catalog current_date current_role current_schema current_time current_timestamp \
    current_user default deferrable desc distinct do else end except false fetch for foreign \
    freeze from full grant group having ilike in initially inner intersect into is isnull join \
    lateral leading left like limit localtime localtimestamp natural not notnull null offset on \
    only or order outer overlaps placing primary references returning right select session_user \
    similar some symmetric system_user table tablesample then to trailing true union unique user \
    using variadic verbose when where window with";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SqlFlavour {
    Postgres,
    SqlServer,
    /// Also MariaDB's.
    MySql,
}

/// Returns whether the character could start a variable in a configuration file, or is invisible.
pub(crate) fn needs_escape(character: char) -> bool {
    "$%{<\\:".contains(character) || character.is_control()
}

impl SqlFlavour {
    pub(crate) fn identifier(self, name: &str) -> String {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        let is_bare = name.starts_with(|c: char| c.is_ascii_lowercase())
            && name.chars().all(is_plain)
            && !RESERVED.split_whitespace().any(|word| word == name);
        match self {
            Self::Postgres if is_bare => name.to_owned(),
            Self::Postgres => format!("\"{}\"", name.replace('"', "\"\"")),
            Self::SqlServer => bracketed(name),
            Self::MySql => quote(name),
        }
    }

    /// Quotes text so that neither the server nor the configuration loader interprets it.
    pub(crate) fn literal(self, text: &str) -> String {
        let mut quoted = String::from(match self {
            Self::Postgres if text.contains(needs_escape) => "E'",
            Self::Postgres => "'",
            // A Unicode constant would keep the server from using an index on a varchar column.
            Self::SqlServer if text.is_ascii() => "'",
            Self::SqlServer => "N'",
            // The meaning of a backslash depends on the session's SQL mode.
            Self::MySql if text.contains(needs_escape) => "CONCAT('",
            Self::MySql => "'",
        });
        for character in text.chars() {
            let code = u32::from(character);
            let _ = match self {
                _ if character == '\'' => write!(quoted, "''"),
                _ if !needs_escape(character) => write!(quoted, "{character}"),
                Self::SqlServer => write!(quoted, "' + NCHAR({code}) + N'"),
                Self::MySql if character.is_ascii() => write!(quoted, "', _ascii X'{code:02x}', '"),
                Self::MySql => write!(quoted, "{character}"),
                Self::Postgres => write!(quoted, "\\u{code:04x}"),
            };
        }
        let end = if quoted.starts_with("CONCAT") {
            "')"
        } else {
            "'"
        };
        quoted + end
    }

    pub(crate) fn boolean(self, value: bool) -> &'static str {
        match (self, value) {
            (Self::Postgres, true) => "true",
            (Self::Postgres, false) => "false",
            (Self::SqlServer | Self::MySql, true) => "1",
            (Self::SqlServer | Self::MySql, false) => "0",
        }
    }

    /// Returns a predicate that matches every row.
    pub(crate) fn always(self) -> &'static str {
        match self {
            Self::Postgres => "true",
            Self::SqlServer | Self::MySql => "1 = 1",
        }
    }

    pub(crate) fn instant_now(self) -> &'static str {
        match self {
            Self::Postgres => "now()",
            Self::SqlServer => "SYSDATETIMEOFFSET()",
            Self::MySql => "NOW(6)",
        }
    }

    pub(crate) fn utc_now(self) -> &'static str {
        match self {
            Self::Postgres => "now() AT TIME ZONE 'UTC'",
            Self::SqlServer => "SYSUTCDATETIME()",
            Self::MySql => "UTC_TIMESTAMP(6)",
        }
    }

    /// Returns the current time in the server's zone, which has this name.
    pub(crate) fn local_now(self, zone: &str) -> String {
        match self {
            Self::Postgres => self.now_in(zone),
            Self::SqlServer => "SYSDATETIME()".to_owned(),
            Self::MySql => self.instant_now().to_owned(),
        }
    }

    /// Returns the current time in the zone with this name.
    pub(crate) fn now_in(self, zone: &str) -> String {
        let time = format!("{} AT TIME ZONE {}", self.instant_now(), self.literal(zone));
        match self {
            Self::Postgres => time,
            Self::SqlServer => format!("CONVERT(datetime2, {time})"),
            Self::MySql => format!(
                "CONVERT_TZ({}, '+00:00', '{}')",
                self.utc_now(),
                zone.replace('\'', "''")
            ),
        }
    }

    /// Returns the current time as a number since the Unix epoch.
    pub(crate) fn epoch_now(self, units_per_second: i64) -> String {
        let factor = match units_per_second {
            1 => String::new(),
            units => format!(" * {units}"),
        };
        match self {
            Self::Postgres => format!("floor(extract(epoch FROM now()){factor})::bigint"),
            Self::SqlServer => {
                format!("DATEDIFF_BIG(second, '19700101', SYSUTCDATETIME()){factor}")
            }
            Self::MySql => format!("FLOOR(UNIX_TIMESTAMP(NOW(6)){factor})"),
        }
    }

    /// Converts a text with a number. Like the next two functions, it gives NULL for an empty text.
    pub(crate) fn text_to_number(self, column: &str) -> String {
        format!("CAST(NULLIF({column}, '') AS DECIMAL(20))")
    }

    /// Converts a text with a timestamp and its offset. Also returns the current time in that form.
    pub(crate) fn text_to_instant(self, column: &str) -> (String, &'static str) {
        let target = match self {
            Self::Postgres => "timestamptz",
            Self::SqlServer => "datetimeoffset",
            // A cast ignores the offset on MariaDB, and can fail for a distant time on MySQL.
            Self::MySql => {
                let local = self.text_to_local_time(&format!("LEFT({column}, 19)"));
                let has_offset = format!("SUBSTRING({column}, -6, 1) IN ('+', '-')");
                let offset = format!("IF({has_offset}, RIGHT({column}, 6), '+00:00')");
                return (
                    format!("CONVERT_TZ({local}, {offset}, '+00:00')"),
                    self.utc_now(),
                );
            }
        };
        let time = format!("CAST(NULLIF({column}, '') AS {target})");
        (time, self.instant_now())
    }

    /// Converts a text with a date, or with a timestamp that has no offset.
    pub(crate) fn text_to_local_time(self, column: &str) -> String {
        let target = match self {
            Self::Postgres => "timestamp",
            Self::SqlServer => "datetime2",
            // MySQL would convert the result of NULLIF through an integer.
            Self::MySql => return format!("CAST({column} AS DATETIME(6))"),
        };
        format!("CAST(NULLIF({column}, '') AS {target})")
    }

    pub(crate) fn subtract_minutes(self, time: &str, minutes: i64) -> String {
        match self {
            Self::Postgres => format!("{time} - interval '{minutes} minutes'"),
            Self::SqlServer => format!("DATEADD(minute, -{minutes}, {time})"),
            Self::MySql => format!("{time} - INTERVAL {minutes} MINUTE"),
        }
    }
}
