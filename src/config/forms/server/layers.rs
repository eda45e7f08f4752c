//! Applies the Quarkus configuration layers that override a Debezium Server file.
//!
//! The layers are profile-specific keys and files, and the adjacent `config` directory.

use std::path::{Path, PathBuf};

use crate::config::dialect::split_profile;
use crate::config::entry::Entries;
use crate::config::environment::Environment;
use crate::config::forms::file::File;
use crate::config::origin::Layer;
use crate::config::report::ConfigReport;

/// Debezium Server's default profile.
const DEFAULT_PROFILE: &str = "prod";

/// Returns the file's entries followed by those of the overriding files. The last duplicate wins.
pub(in crate::config::forms) fn apply_layers(
    file: &File,
    entries: Entries,
    environment: &Environment,
    report: &mut ConfigReport,
) -> Entries {
    let profiles = profiles(&entries, environment);
    let mut merged = apply_profiles(entries, &profiles);
    for path in additional_files(file.path(), &profiles) {
        let file = File::new(&path, Layer::Connector);
        let Some(document) = file.read(environment, report) else {
            continue;
        };
        for properties in document.connectors {
            merged.extend(apply_profiles(file.entries(properties, report), &profiles));
        }
    }
    merged
}

/// Returns the active profiles. Later profiles take precedence.
pub(super) fn profiles(entries: &Entries, environment: &Environment) -> Vec<String> {
    let configured = || {
        let mut entries = entries.iter().rev();
        let profile_entry = entries.find(|(key, _)| key == "quarkus.profile");
        profile_entry.map(|(_, entry)| entry.text())
    };
    let profiles = environment.get("QUARKUS_PROFILE").or_else(configured);
    let profiles = profiles.filter(|text| !text.trim().is_empty());
    let profiles = profiles.unwrap_or(DEFAULT_PROFILE).split(',');
    profiles.map(|name| name.trim().to_owned()).collect()
}

/// Orders one file's entries so that active profile keys win, regardless of their position.
fn apply_profiles(entries: Entries, profiles: &[String]) -> Entries {
    let rank = |key: &str| {
        let (names, _) = split_profile(key)?;
        let is_listed = |profile: &String| names.split(',').any(|name| name == profile);
        profiles.iter().rposition(is_listed)
    };
    let mut ranked = Vec::new();
    for (key, entry) in entries {
        let rank = rank(&key);
        ranked.push(match (rank, split_profile(&key)) {
            (Some(rank), Some((_, base_key))) => {
                let base_key = base_key.to_owned();
                (rank + 1, (base_key, entry.with_original_key(key)))
            }
            _ => (0, (key, entry)),
        });
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, entry)| entry).collect()
}

/// Returns the files that Quarkus reads in addition to `application.properties`, lowest precedence
/// first.
fn additional_files(path: &Path, profiles: &[String]) -> Vec<PathBuf> {
    let extension = path.extension().and_then(|extension| extension.to_str());
    let (Some("application"), Some(extension)) =
        (path.file_stem().and_then(|name| name.to_str()), extension)
    else {
        return Vec::new();
    };
    let directory = path.parent().unwrap_or(Path::new(""));
    let mut paths = Vec::new();
    for directory in [directory.to_owned(), directory.join("config")] {
        paths.push(directory.join(format!("application.{extension}")));
        for profile in profiles {
            paths.push(directory.join(format!("application-{profile}.{extension}")));
        }
    }
    paths.retain(|other| other != path && other.is_file());
    paths
}
