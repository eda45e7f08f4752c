//! The publications in a teardown's inventory, and the state in their comments.

use std::collections::BTreeMap;
use std::rc::Rc;

use postgres_protocol::escape::escape_identifier;

use crate::config::PostgresSettings;
use crate::driver::postgres::teardown::Sessions;
use crate::driver::teardown::{Inventory, Removal};
use crate::model::{ConnectorIdentity, PublicationName, SlotName};
use crate::relay::StoredState;
use crate::source::postgres::{
    CommentedPublication, Database, SourceError, as_publication_owner_sql, recorded_owners,
    state_removal_sql,
};

/// All publications of the connector's database.
pub(super) struct Publications<'c> {
    config: &'c PostgresSettings,
    sessions: Rc<Sessions>,
    all: Vec<CommentedPublication>,
}

impl<'c> Publications<'c> {
    /// Reads the publications. One counts as owned if either session owns it.
    pub(super) async fn read(
        config: &'c PostgresSettings,
        sessions: Rc<Sessions>,
    ) -> Result<Self, SourceError> {
        let mut all = sessions.first.commented_publications().await?;
        if let Some(admin) = &sessions.second {
            let of_admin = admin.commented_publications().await?;
            for publication in &mut all {
                let mut owned = of_admin.iter().filter(|other| other.is_owned);
                publication.is_owned |= owned.any(|other| other.name == publication.name);
            }
        }
        Ok(Self {
            config,
            sessions,
            all,
        })
    }

    pub(super) fn contains(&self, name: &PublicationName) -> bool {
        self.all.iter().any(|publication| publication.name == *name)
    }

    /// Returns whether a comment has the state of a slot that is not `retired`.
    pub(super) fn is_shared(&self, retired: &[SlotName]) -> bool {
        let mut publications = self.all.iter();
        publications.any(|publication| has_other_connector(publication, retired))
    }

    /// Returns another connector that a comment has on record for this slot.
    pub(super) fn find_other_owner(&self, slot: &SlotName) -> Option<ConnectorIdentity> {
        let comments = self.all.iter().map(|publication| &publication.comment);
        comments
            .flat_map(|comment| recorded_owners(comment))
            .find(|(recorded, owner)| recorded == slot && is_another(owner, self.config))
            .map(|(_, owner)| owner)
    }

    /// Adds what is removed or kept. In a shared database, the role's store may be that of a connector
    /// which has yet to start.
    pub(super) fn add_to(&self, retired: &[SlotName], inventory: &mut Inventory) {
        let is_shared = self.is_shared(retired);
        let source = &self.config.source;
        for publication in &self.all {
            let name = &publication.name;
            if *name == source.slot.wait_marker() {
                inventory.remove(self.wait_marker_removal(publication));
                continue;
            }

            let has_state = publication.has_state_of(retired);
            let is_store = *name != source.publication
                && (*name == PublicationName::for_state_of(&source.user)
                    || has_state && name.as_str().starts_with(PublicationName::STATE_PREFIX));
            let is_dropped = is_store && !is_shared && publication.other_parts(retired).is_empty();
            if has_state || is_dropped {
                inventory.remove(self.state_removal(publication, retired, is_dropped));
            }
            if is_dropped || !(is_store || has_state || *name == source.publication) {
                continue;
            }

            let what = format!("publication {name}");
            if has_other_connector(publication, retired) {
                inventory.keep(what, "another connector uses it", None);
            } else if is_store {
                let reason = "another connector may store its state there. If none does:";
                inventory.keep(what, reason, Some(self.drop_sql(publication)));
            } else {
                inventory.keep(
                    what,
                    "Debezium or a migration may have created it, and any slot can read it. If nothing needs it:",
                    Some(self.drop_sql(publication)),
                );
            }
        }
    }

    fn wait_marker_removal(&self, marker: &CommentedPublication) -> Removal {
        let sessions = Rc::clone(&self.sessions);
        let options = self.config.source.options.clone();
        let action = async move {
            let drop_marker = async |database: &Database| database.drop_wait_marker(&options).await;
            sessions.run(drop_marker).await
        };

        let removal = Removal::new(format!("publication {}", marker.name), action);
        let removal = removal.with_sql(self.drop_sql(marker));
        removal.allowed_if(marker.is_owned)
    }

    fn state_removal(
        &self,
        publication: &CommentedPublication,
        retired: &[SlotName],
        is_dropped: bool,
    ) -> Removal {
        let name = &publication.name;
        let what = if is_dropped {
            format!("publication {name}")
        } else {
            format!("the connector's state in the comment on publication {name}")
        };

        let options = self.config.source.with_publication(name);
        let statement = state_removal_sql(&options, retired, is_dropped);
        let sql = self.for_administrator(publication, statement.clone());
        let sessions = Rc::clone(&self.sessions);
        let action = async move {
            let remove =
                async |database: &Database| database.remove_state(&options, &statement).await;
            sessions.run(remove).await
        };
        let removal = Removal::new(what, action).with_sql(sql);
        removal.allowed_if(publication.is_owned)
    }

    fn drop_sql(&self, publication: &CommentedPublication) -> String {
        let name = escape_identifier(publication.name.as_str());
        self.for_administrator(publication, format!("DROP PUBLICATION {name};"))
    }

    /// Returns the statement in a form that also works for an administrator who is no superuser.
    fn for_administrator(&self, publication: &CommentedPublication, statement: String) -> String {
        let Some(owner) = &publication.grantable_owner else {
            return statement;
        };
        let mut options = self.config.source.with_publication(&publication.name);
        options.user.clone_from(owner);
        as_publication_owner_sql(&options, &statement)
    }

    /// Adds a loss for each comment with state that a start would not read, if it has a gap or is later than `own`.
    pub(super) fn add_unread_comments(
        &self,
        own: &StoredState,
        retired: &[SlotName],
        inventory: &mut Inventory,
    ) {
        let source = &self.config.source;
        let read = [
            source.publication.clone(),
            PublicationName::for_state_of(&source.user),
            source.slot.wait_marker(),
        ];
        for publication in &self.all {
            let name = &publication.name;
            let mut unread = retired.to_vec();
            unread.retain(|slot| {
                let other = StoredState::parse(Some(&publication.comment), slot);
                !other.gaps.open.is_empty() || other.is_later_than(own)
            });

            if publication.has_state_of(&unread) && !read.contains(name) {
                let sign = format!("a gap may be open in the comment on publication {name}");
                inventory.add_loss(sign);
            }
        }
    }

    /// Returns the slots that are on record under the connector's name, and whether each has its events too.
    pub(super) fn find_namesakes(&self) -> BTreeMap<SlotName, bool> {
        let own = self.config.identity();
        let comments = self.all.iter().map(|publication| &publication.comment);
        comments
            .flat_map(|comment| recorded_owners(comment))
            .map(|(slot, owner)| (slot, own.compare(&owner)))
            .filter(|(_, difference)| !difference.name)
            .map(|(slot, difference)| (slot, !difference.affects_events()))
            .collect()
    }
}

pub(super) fn is_another(owner: &ConnectorIdentity, config: &PostgresSettings) -> bool {
    config.identity().compare(owner).is_another_connector()
}

fn has_other_connector(publication: &CommentedPublication, retired: &[SlotName]) -> bool {
    let parts = publication.other_parts(retired);
    let prefixes = ["outboxd slot=", "outboxd connector of ", "outboxd gaps of "];
    parts
        .iter()
        .any(|part| prefixes.iter().any(|prefix| part.starts_with(prefix)))
}
