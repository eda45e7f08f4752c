//! Checks the version of Debezium that a connector replaces, and asks for it where it matters.

use super::changes::unwrap_aliases;
use super::{ConfigReader, runtime};
use crate::config::debezium_version;
use crate::config::report::ConfigFinding;
use crate::config::transforms::unwrap;
use crate::model::{ChangeOptions, DebeziumVersion, TableSelection};

const VERSION: &str = DebeziumVersion::OPTION;
const DEFAULT: DebeziumVersion = DebeziumVersion::DEFAULT;

/// Reports a version that is invalid, or whose records are not known.
pub(super) fn check(reader: &mut ConfigReader<'_>) {
    let fix = "specify Debezium's version, such as 2.7 or 2.7.3.Final";
    let Some(version) = reader.parse_with(VERSION, fix, str::parse::<DebeziumVersion>) else {
        return;
    };

    let nearest = version.clamp(DebeziumVersion::OLDEST, DebeziumVersion::LATEST);
    if nearest != version {
        let message =
            format!("this version's records are not known, and may differ from those of {nearest}");
        let fix =
            format!("compare `outboxd peek FILE` with Debezium's records, and then use {nearest}");
        reader.warning(VERSION, message, fix);
    }
}

/// Warns if a connector that sends change events lacks the version. Returns the warning if the
/// configuration shows that deletes would change.
///
/// The evidence never selects the version, because a running connector must keep its records.
pub(super) fn ask(
    reader: &mut ConfigReader<'_>,
    tables: &TableSelection,
    changes: &ChangeOptions,
) -> Option<ConfigFinding> {
    if !tables.has_unrouted() || debezium_version::is_known(reader) || reader.is_set(VERSION) {
        return None;
    }

    let mut aliases = unwrap_aliases(reader);
    aliases.retain(|_| changes.operations.deletes);
    let evidence = Evidence::find(reader, &aliases);
    if let Some(evidence) = evidence
        && (aliases.iter()).any(|alias| changes_deletes(reader, alias, evidence.version(), changes))
    {
        let message = format!(
            "this option is not set, so ExtractNewRecordState handles deletes as in Debezium {DEFAULT}, but {}, \
             which handles them differently",
            evidence.describe()
        );
        reader.warning(VERSION, message, evidence.fix());
        reader.mark_guess();
        return reader.last_warning().cloned();
    }

    if tables.names_unrouted() {
        let may_change =
            |alias: &&str| changes_deletes(reader, alias, unwrap::LAST_LEGACY, changes);
        let is_guess = evidence.is_none() && aliases.iter().any(may_change);
        let difference = if is_guess {
            "up to 3.1, ExtractNewRecordState drops deletes by default, whereas now each delete is sent"
        } else {
            "other versions can have other headers, and other fields in the envelope"
        };
        let message = format!(
            "this option is not set, so the records are those of Debezium {DEFAULT}: {difference}"
        );
        let ask = || {
            format!(
                "specify the version that outboxd replaces, or for new consumers set {VERSION}={DEFAULT}"
            )
        };
        // An option that makes no difference may be a leftover.
        let evidence = evidence.filter(|it| !matches!(it, Evidence::LegacyOption(_)));
        reader.warning(VERSION, message, evidence.map_or_else(ask, Evidence::fix));
        if is_guess {
            reader.mark_guess();
        }
    }
    None
}

/// Returns whether this version's `ExtractNewRecordState` sends other records for a delete than the
/// default version's.
fn changes_deletes(
    reader: &ConfigReader<'_>,
    alias: &str,
    version: DebeziumVersion,
    changes: &ChangeOptions,
) -> bool {
    let records = |version| {
        let (deletes, keeps_tombstones) = unwrap::delete_handling(reader, alias, version)?;
        Some((deletes, keeps_tombstones && changes.has_tombstones))
    };
    records(version) != records(DEFAULT)
}

/// What a configuration shows about the version that has run it.
#[derive(Clone, Copy)]
enum Evidence {
    Image(DebeziumVersion),
    /// The file has `database.server.name` for `topic.prefix`.
    Version1Names,
    /// The file has this option of `ExtractNewRecordState`, which later versions ignore.
    LegacyOption(&'static str),
}

impl Evidence {
    fn find(reader: &ConfigReader<'_>, unwrap_aliases: &[&str]) -> Option<Self> {
        let plugin = reader.raw().container().get("debezium");
        let plugin = plugin.and_then(|version| version.parse().ok());
        if let Some(version) = plugin.or_else(|| runtime::image_version(reader)) {
            return Some(Self::Image(version));
        }
        if debezium_version::has_version_1_names(reader) {
            return Some(Self::Version1Names);
        }

        let mut aliases = unwrap_aliases.iter();
        let option = aliases.find_map(|alias| unwrap::find_legacy_option(reader, alias));
        option.map(Self::LegacyOption)
    }

    /// Returns the latest version that fits.
    const fn version(self) -> DebeziumVersion {
        match self {
            Self::Image(version) => version,
            Self::Version1Names => DebeziumVersion::OLDEST,
            Self::LegacyOption(_) => unwrap::LAST_LEGACY,
        }
    }

    fn describe(self) -> String {
        let version = self.version();
        match self {
            Self::Image(_) => format!("the image has Debezium {version}"),
            Self::Version1Names => "the file is written for Debezium 1".to_owned(),
            Self::LegacyOption(name) => {
                format!("its option '{name}' belongs to Debezium {version} or earlier")
            }
        }
    }

    /// The image is about to be replaced, so only the option can keep the records the same.
    fn fix(self) -> String {
        let line = format!("set {VERSION}={}", self.version());
        match self {
            Self::Image(_) => format!("{line}, the version of Debezium's image"),
            Self::Version1Names => line,
            Self::LegacyOption(_) => format!("{line}, or the exact version that outboxd replaces"),
        }
    }
}
