//! Derives the configuration of the Kafka client that creates topics.

use super::{RawConfig, admission, credentials};
use crate::config::options::{self, Admission};
use crate::config::report::ConfigReport;

impl RawConfig {
    /// Returns a copy in which the login of `admin.*` replaces that of `producer.*`, if there is one.
    /// Reports whatever a registration would not be allowed to do with the producer.
    pub(in crate::config) fn with_admin_login(&self, report: &mut ConfigReport) -> Option<Self> {
        let mut login = Vec::new();
        for (key, entry) in self.iter().filter(|(_, entry)| entry.is_usable()) {
            if let Some(producer_key) = options::admin_login_key(key, entry.origin().layer()) {
                login.push((
                    producer_key,
                    entry.clone().with_original_key(self.display_key(key)),
                ));
            }
        }
        if login.is_empty() {
            return None;
        }

        let trusted = self.entries.clone().into_iter();
        let trusted = trusted.filter(|(_, entry)| !entry.is_submitted).collect();
        for (key, entry) in login.iter().filter(|(_, entry)| entry.is_submitted) {
            if options::admission(key) == Admission::Refused
                || !admission::is_allowed_by_policy(key, &trusted)
            {
                let message = "the worker does not allow a registered connector to set this option";
                report.problem(entry.origin(), key, message, "remove it");
            }
        }

        let names_user =
            |key: &str| key.ends_with(".sasl.jaas.config") || key.ends_with(".sasl.username");
        let has_own_user = login.iter().any(|(key, _)| names_user(key));
        let mut admin = self.with_entries([]);
        admin.entries.retain(|key, entry| {
            let is_producer_login =
                key.starts_with("producer.") && options::is_login_key(key, entry.origin().layer());
            !(is_producer_login
                || key.starts_with("admin.")
                || (has_own_user && key == "outboxd.kafka.login"))
        });
        admin.entries.extend(login);

        admission::check_values(&admin, report);
        credentials::check(&admin, report);
        Some(admin)
    }
}
