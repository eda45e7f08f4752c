//! The time zone of a timestamp column that does not store one.

use std::fmt;

use super::DatabaseKind;

/// The functions that return the current time in the zone of the session or the server.
const LOCAL_CLOCKS: [&str; 9] = [
    "now",
    "current_timestamp",
    "localtimestamp",
    "clock_timestamp",
    "statement_timestamp",
    "transaction_timestamp",
    "getdate",
    "sysdatetime",
    "sysdatetimeoffset",
];

/// The zone in which a column's values are written.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Zone {
    Utc,
    /// The zone in which the application's sessions start.
    Database,
    /// A zone that the server knows by this name.
    Named(String),
}

impl Zone {
    pub(crate) fn from_name(name: &str) -> Self {
        match name.to_lowercase().trim_start_matches("etc/") {
            "utc" | "gmt" | "uct" | "z" | "zulu" | "universal" => Self::Utc,
            _ => Self::Named(name.to_owned()),
        }
    }

    /// Returns the zone that a column's name or default states. An application that follows the
    /// name overrides the default, so the name takes precedence.
    pub(crate) fn of_column(name: &str, default: Option<&str>) -> Option<Self> {
        let is_utc = |word: &str| word.starts_with("utc") || word.ends_with("utc");
        let is_named_utc = name.contains("Utc") || name.to_lowercase().split('_').any(is_utc);
        match is_named_utc {
            true => Some(Self::Utc),
            false => Self::of_expression(default?),
        }
    }

    /// Returns the zone in which an SQL expression gives the current time.
    pub(crate) fn of_expression(sql: &str) -> Option<Self> {
        let lower = sql.to_ascii_lowercase();
        if let Some(start) = lower.find("convert_tz(") {
            let (arguments, _) = sql.get(start..)?.split_once("')")?;
            let is_plain = lower.matches("convert_tz(").count() == 1;
            return is_plain.then_some(Self::from_name(arguments.rsplit_once('\'')?.1));
        }
        let conversions = ["at time zone", "timezone("].into_iter();
        let mut conversions = conversions.flat_map(|it| lower.match_indices(it));
        if let Some((start, keyword)) = conversions.next() {
            let argument = sql.get(start + keyword.len()..)?.trim_start();
            let argument = argument.trim_start_matches('N').strip_prefix('\'')?;
            let (name, rest) = argument.split_once('\'')?;
            let is_plain = conversions.next().is_none() && !rest.starts_with("::interval");
            return is_plain.then(|| Self::from_name(name));
        }
        let mut words = lower.split(|c: char| !c.is_alphanumeric() && c != '_');
        words.find_map(|word| match word {
            "getutcdate" | "sysutcdatetime" => Some(Self::Utc),
            _ if LOCAL_CLOCKS.contains(&word) => Some(Self::Database),
            // A function such as `utc_now()`.
            _ => Self::of_column(word, None),
        })
    }

    /// Returns the zone that all of these agree on.
    pub(crate) fn common(mut zones: impl Iterator<Item = Self>) -> Option<Self> {
        let first = zones.next()?;
        zones.all(|zone| zone == first).then_some(first)
    }
}

/// The zone as [`ZoneSetting`] accepts it.
impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Utc => "UTC",
            Self::Database => "database",
            Self::Named(name) => name,
        })
    }
}

/// The configured zones, each for one column or for all others.
#[derive(Debug, Clone, Default)]
pub(crate) struct ZoneSetting(Vec<(Option<String>, Zone)>);

impl ZoneSetting {
    pub(crate) const OPTION: &str = "outboxd.poll.time.zone";

    /// Parses a comma-separated list of `ZONE` and `COLUMN=ZONE`.
    pub(crate) fn parse(text: &str, database: DatabaseKind) -> Result<Self, &'static str> {
        let mut entries: Vec<(Option<String>, Zone)> = Vec::new();
        for entry in text.split(',') {
            let (column, name) = match entry.rsplit_once('=') {
                Some((column, name)) => {
                    (Some(column.trim().trim_matches(['"', '[', ']', '`'])), name)
                }
                None => (None, entry),
            };
            let (column, name) = (column.map(str::to_owned), name.trim());
            let is_offset = !name.contains('/')
                && (name.contains(['+', '-']) || !name.starts_with(char::is_alphabetic));
            if name.is_empty() {
                return Err("a zone is missing");
            } else if is_offset && database == DatabaseKind::Postgres {
                return Err("PostgreSQL would read an offset as hours west of UTC");
            } else if entries.iter().any(|(other, _)| *other == column) {
                return Err("several zones apply to the same column");
            }
            entries.push(match name.eq_ignore_ascii_case("database") {
                true => (column, Zone::Database),
                false => (column, Zone::from_name(name)),
            });
        }
        Ok(Self(entries))
    }

    pub(crate) fn zone_of(&self, column: &str) -> Option<&Zone> {
        let find = |column| self.0.iter().find(|(name, _)| name.as_deref() == column);
        find(Some(column)).or(find(None)).map(|(_, zone)| zone)
    }

    /// Returns the columns that have their own entry.
    pub(crate) fn columns(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|(column, _)| column.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zone_is_read_from_the_name_or_the_default() {
        for (name, default, expected) in [
            ("at", "now()", "database"),
            ("at", "CURRENT_TIMESTAMP(3)", "database"),
            ("at", "(LOCALTIMESTAMP + '00:05:00'::interval)", "database"),
            ("at", "(getdate())", "database"),
            (
                "at",
                "(now() AT TIME ZONE 'Asia/Tokyo'::text)",
                "Asia/Tokyo",
            ),
            ("at", "timezone('utc'::text, now())", "UTC"),
            ("at", "(sysutcdatetime())", "UTC"),
            ("at", "app.utc_now()", "UTC"),
            (
                "at",
                "(sysdatetimeoffset() AT TIME ZONE N'Tokyo Standard Time')",
                "Tokyo Standard Time",
            ),
            ("at", "(now() AT TIME ZONE '09:00:00'::interval)", ""),
            (
                "at",
                "(now() AT TIME ZONE current_setting('app.zone'::text))",
                "",
            ),
            (
                "at",
                "'1970-01-01 00:00:00'::timestamp without time zone",
                "",
            ),
            ("at", "app_now()", ""),
            ("at", "utc_timestamp(6)", "UTC"),
            (
                "at",
                "CONVERT_TZ(UTC_TIMESTAMP(6), '+00:00', '+08:00')",
                "+08:00",
            ),
            ("at", "CONVERT_TZ(NOW(), '+00:00', @@time_zone)", ""),
            ("CreatedOnUtc", "now()", "UTC"),
            ("createdutc", "", "UTC"),
            ("UTC_CREATED", "", "UTC"),
            ("OUTCOME_AT", "", ""),
        ] {
            let zone = Zone::of_column(name, Some(default));
            let zone = zone.map_or(String::new(), |zone| zone.to_string());
            assert_eq!(zone, expected, "{name} {default}");
        }
    }

    #[test]
    fn entry_for_a_column_overrides_the_general_one() {
        let parse = |text| ZoneSetting::parse(text, DatabaseKind::Postgres);
        let setting = parse("America/Port-au-Prince, \"Sent\"=utc, at = Database").unwrap();
        let zones = ["other", "Sent", "at"].map(|it| setting.zone_of(it).unwrap().to_string());
        assert_eq!(zones, ["America/Port-au-Prince", "UTC", "database"]);
        for text in ["+09:00", "UTC+9", "9", "at=", "UTC, database"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
