//! The events that a connector's other events wait for, as the HTTP API and the commands show them.

use serde::{Deserialize, Serialize};

use super::overview::unix_seconds;
use crate::model::{Blocker, Problem};
use crate::spelling::spell;

/// A blocker with its cause. Scripts depend on the JSON form: keys are never renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BlockerView {
    #[serde(flatten)]
    pub(crate) event: Blocker,
    pub(crate) cause: String,
    /// The time at which a running instance first observed it, in Unix seconds.
    pub(crate) since: Option<u64>,
    pub(crate) command: String,
}

impl BlockerView {
    /// Lists each event of these problems once, with its advice spelt for the connector's file.
    pub(crate) fn list<'p>(problems: impl IntoIterator<Item = &'p Problem>) -> Vec<Self> {
        let mut views = Vec::<Self>::new();
        for problem in problems {
            if let Some(blocker) = problem.blocker.as_deref()
                && !views
                    .iter()
                    .any(|view| view.event.is_event(&blocker.id, &blocker.table))
            {
                views.push(Self {
                    event: Blocker {
                        reason: spell(blocker.reason.clone()),
                        ..blocker.clone()
                    },
                    cause: problem.cause.name().to_owned(),
                    since: Some(unix_seconds(problem.since)),
                    command: spell(blocker.skip_command()),
                });
            }
        }
        views
    }
}
