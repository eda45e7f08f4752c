//! The released router functions, whose options carry the message options in their `TopicRoute`.

use std::fmt;
use std::sync::Arc;

use super::finding::{Finding, convert};
use crate::model::{Relation, TopicName};
use crate::relay::findings::route_values_to_topics;
use crate::router::{Options, Plan, PlanError, RouteError, Router, RouterSettings, TopicRoute};

impl From<Options> for RouterSettings {
    fn from(options: Options) -> Self {
        let message = Arc::clone(&options.route.carried_message);
        Self::new(options, message)
    }
}

impl From<RouterSettings> for Options {
    fn from(settings: RouterSettings) -> Self {
        let mut options = Self::clone(&settings);
        options.route.carried_message = Arc::new(settings.message().clone());
        options
    }
}

impl Router {
    /// Creates a router with the given options.
    #[cfg_attr(test, deprecated = "the core uses `with_settings`")]
    pub fn new(options: Options) -> Self {
        Self::with_settings(options.into())
    }

    /// Returns the router's options.
    pub fn options(&self) -> &Options {
        self.settings()
    }
}

impl Plan {
    /// Resolves the configured columns in `relation`.
    ///
    /// # Errors
    /// Returns an error if a column is missing or the route column is not a string column.
    pub fn new(options: &Options, relation: &Relation) -> Result<Self, PlanError> {
        Self::resolve(&options.clone().into(), relation, &Default::default())
    }
}

impl TopicRoute {
    /// Returns the topic for a route value. If the pattern does not match the entire value, the
    /// value itself is the topic, without any prefix.
    ///
    /// # Errors
    /// Returns an error if matching fails or the topic name is invalid.
    #[cfg_attr(test, deprecated = "the core uses `RouterSettings::topic_for`")]
    pub fn route(&self, route_value: &str) -> Result<TopicName, RouteError> {
        self.topic_for(&self.carried_message, route_value)
    }
}

impl fmt::Display for TopicRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.topic_pattern(&self.carried_message))
    }
}

/// Returns the topics for these routing values, and a finding for each value that cannot be routed.
/// A fixed topic needs no values.
pub fn topics(router: &Options, values: &[String]) -> (Vec<TopicName>, Vec<Finding>) {
    let (topics, findings) = route_values_to_topics(&router.clone().into(), values);
    (topics, convert(findings))
}
