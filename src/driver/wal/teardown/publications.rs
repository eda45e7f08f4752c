//! The publications in a teardown's inventory, and the state in their comments.

use std::rc::Rc;

use postgres_protocol::escape::escape_identifier;

use crate::config::PostgresSettings;
use crate::driver::postgres::teardown::Sessions;
use crate::driver::teardown::{Inventory, Removal};
use crate::model::{ConnectorIdentity, PublicationName, SlotName};
use crate::source::postgres::{
    CommentedPublication, Database, SourceError, recorded_owners, state_removal_sql,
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
                inventory.keep(what, reason, Some(drop_publication_sql(name)));
            } else {
                inventory.keep(
                    what,
                    "Debezium or a migration may have created it, and any slot can read it. If nothing needs it:",
                    Some(drop_publication_sql(name)),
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
        let removal = removal.with_sql(drop_publication_sql(&marker.name));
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
        let sql = state_removal_sql(&options, retired, is_dropped);
        let sessions = Rc::clone(&self.sessions);
        let statement = sql.clone();
        let action = async move {
            let remove =
                async |database: &Database| database.remove_state(&options, &statement).await;
            sessions.run(remove).await
        };
        let removal = Removal::new(what, action).with_sql(sql);
        removal.allowed_if(publication.is_owned)
    }

    /// Adds a loss for each comment with state that a start would not read, and that was thus not judged.
    pub(super) fn add_unread_comments(&self, retired: &[SlotName], inventory: &mut Inventory) {
        let source = &self.config.source;
        let read = [
            source.publication.clone(),
            PublicationName::for_state_of(&source.user),
            source.slot.wait_marker(),
        ];
        for publication in &self.all {
            let name = &publication.name;
            if publication.has_state_of(retired) && !read.contains(name) {
                let sign = format!("a gap may be open in the comment on publication {name}");
                inventory.add_loss(sign);
            }
        }
    }

    /// Lists the other slots that are on record under the connector's name.
    pub(super) fn keep_former_slots(&self, retired: &[SlotName], inventory: &mut Inventory) {
        let own = self.config.identity();
        let mut slots = Vec::new();
        for publication in &self.all {
            let records = recorded_owners(&publication.comment).into_iter();
            let namesakes = records.filter(|(_, owner)| !own.compare(owner).name);
            slots.extend(namesakes.map(|(slot, _)| slot));
        }
        slots.retain(|slot| !retired.contains(slot));
        slots.sort_unstable();
        slots.dedup();

        for slot in slots {
            inventory.keep(
                format!("the former replication slot {slot} and its state"),
                "it may have events of its own. To list it:",
                Some(format!("outboxd teardown FILE --set slot.name={slot}")),
            );
        }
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

fn drop_publication_sql(name: &PublicationName) -> String {
    format!("DROP PUBLICATION {};", escape_identifier(name.as_str()))
}
