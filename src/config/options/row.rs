//! A row of the option table, and its effect for each source.

use std::borrow::Cow;
use std::ops::Deref;

use super::known::{KnownOption, PropertyStatus, Status};
use crate::model::SourceKind;

/// The default fix for a key that has no effect.
pub(in crate::config) const REMOVE_OPTION: &str = "remove this option";

pub(super) type SourceSet = &'static [SourceKind];

/// An option and the sources that it applies to.
#[derive(Clone, Copy)]
pub(in crate::config) struct OptionRow {
    pub(super) option: KnownOption,
    /// The sources to which the option's status applies. Other sources ignore the key unless
    /// `exceptions` lists them.
    pub(super) sources: SourceSet,
    pub(super) exceptions: &'static [SourceOverride],
    /// The status for change events, if the event router hides the option's effect.
    pub(in crate::config) status_without_router: Option<Status>,
}

/// A custom effect for sources where the generic "does not apply" warning would be inaccurate.
pub(super) struct SourceOverride {
    sources: SourceSet,
    effect: Effect,
}

/// The effect of a key for one source.
#[derive(Clone)]
pub(in crate::config) enum Effect {
    /// The key is handled according to this status.
    Status(Status),
    /// The key is intended for other sources. Setting it causes a warning.
    Ignored {
        reason: Cow<'static, str>,
        remedy: &'static str,
        /// Whether the default value also causes a warning, because it is misleading.
        warns_at_default: bool,
    },
}

impl Effect {
    /// Returns the status and reason for a property whose value was not rejected.
    pub(in crate::config) fn classify(&self) -> (PropertyStatus, String) {
        let status = match self {
            Self::Status(status) => *status,
            Self::Ignored { reason, .. } => return (PropertyStatus::NoEffect, reason.to_string()),
        };
        match status {
            Status::Honoured | Status::OnlyDefault(_) => (PropertyStatus::Honoured, String::new()),
            Status::Better(reason) => (PropertyStatus::Better, reason.to_owned()),
            Status::NoEffect(reason) | Status::Overruled(reason) => {
                (PropertyStatus::NoEffect, reason.to_owned())
            }
            Status::Instead(message, remedy) => {
                (PropertyStatus::NoEffect, format!("{message}; {remedy}"))
            }
            Status::Renamed(new_key) => (
                PropertyStatus::NoEffect,
                format!("renamed to {new_key} in Debezium 2"),
            ),
            Status::Refused(reason) => (PropertyStatus::Refused, reason.to_owned()),
        }
    }
}

impl OptionRow {
    pub(super) const fn with_exceptions(self, exceptions: &'static [SourceOverride]) -> Self {
        Self { exceptions, ..self }
    }

    pub(super) const fn without_router(self, status: Status) -> Self {
        Self {
            status_without_router: Some(status),
            ..self
        }
    }

    pub(in crate::config) fn effect(&self, source: SourceKind) -> Effect {
        if self.sources.contains(&source) {
            return Effect::Status(self.status);
        }
        let mut exceptions = self.exceptions.iter();
        match exceptions.find(|exception| exception.sources.contains(&source)) {
            Some(exception) => exception.effect.clone(),
            None => Effect::Ignored {
                reason: self.not_applicable_reason(source).into(),
                remedy: REMOVE_OPTION,
                warns_at_default: false,
            },
        }
    }

    pub(in crate::config) fn applies_to(&self, source: SourceKind) -> bool {
        let is_honoured = |exception: &SourceOverride| {
            exception.sources.contains(&source)
                && matches!(exception.effect, Effect::Status(Status::Honoured))
        };
        self.sources.contains(&source) || self.exceptions.iter().any(is_honoured)
    }

    /// Returns the sources that the option applies to, in the order used by the manual.
    pub(in crate::config) fn sources(&self) -> Vec<SourceKind> {
        let all_sources = SourceKind::ALL.into_iter();
        all_sources
            .filter(|source| self.applies_to(*source))
            .collect()
    }

    /// Returns the affected sources and the effect of each exception.
    pub(in crate::config) fn exceptions(
        &self,
    ) -> impl Iterator<Item = (Vec<SourceKind>, &'static Effect)> {
        self.exceptions.iter().map(|exception| {
            let mut sources = exception.sources.to_vec();
            sources.retain(|source| !self.sources.contains(source));
            (sources, &exception.effect)
        })
    }

    fn not_applicable_reason(&self, source: SourceKind) -> String {
        let sources = self.sources();
        let mut databases: Vec<_> = sources.iter().map(|kind| kind.database()).collect();
        databases.dedup();
        match databases[..] {
            [database] if database != source.database() => {
                format!(
                    "this option applies only to the {} connector",
                    database.name()
                )
            }
            _ => format!(
                "the source is {}, but this option applies only to {}",
                source.name(),
                source_names(&sources)
            ),
        }
    }
}

impl Deref for OptionRow {
    type Target = KnownOption;

    fn deref(&self) -> &KnownOption {
        &self.option
    }
}

impl SourceOverride {
    /// Creates an exception that gives the key a different status for these sources.
    pub(super) const fn status(sources: SourceSet, status: Status) -> Self {
        let effect = Effect::Status(status);
        Self { sources, effect }
    }

    /// Creates an exception that ignores the key, with a warning for non-default values.
    pub(super) const fn ignored(
        sources: SourceSet,
        reason: &'static str,
        remedy: &'static str,
    ) -> Self {
        Self::warning(sources, reason, remedy, false)
    }

    /// Creates an exception that ignores the key, with a warning for any value.
    pub(super) const fn misleading(
        sources: SourceSet,
        reason: &'static str,
        remedy: &'static str,
    ) -> Self {
        Self::warning(sources, reason, remedy, true)
    }

    const fn warning(
        sources: SourceSet,
        reason: &'static str,
        remedy: &'static str,
        warns_at_default: bool,
    ) -> Self {
        let effect = Effect::Ignored {
            reason: Cow::Borrowed(reason),
            remedy,
            warns_at_default,
        };
        Self { sources, effect }
    }
}

/// Returns the names of the sources, separated by commas.
pub(in crate::config) fn source_names(sources: &[SourceKind]) -> String {
    let names: Vec<&str> = sources.iter().map(|source| source.name()).collect();
    names.join(", ")
}
