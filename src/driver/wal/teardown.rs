//! The inventory of a connector that reads the WAL.
//!
//! The slot goes first. The server refuses that if an instance has just started, and until the state is
//! gone too, a start reports the slot as lost. The state is also the proof of whose the slot is.

use std::rc::Rc;

use postgres_protocol::escape::escape_identifier;

use crate::config::PostgresSettings;
use crate::driver::command::CommandError;
use crate::driver::postgres::teardown::{Sessions, keep_role};
use crate::driver::teardown::{Inventory, Removal, TeardownRequest};
use crate::model::{ConnectorIdentity, PublicationName, SlotName};
use crate::relay::{GapForecast, GapList, WalState, WalStore, find_slot_owner};
use crate::source::postgres::{
    CommentedPublication, Database, Pending, SlotFacts, SourceError, recorded_owners,
    state_removal_sql,
};

pub(super) async fn take_inventory(
    config: &PostgresSettings,
    request: &TeardownRequest,
) -> Result<Inventory, CommandError> {
    let mut survey = WalSurvey {
        config,
        sessions: Sessions::open(config, request).await?,
        store: WalStore::for_setup(config),
        inventory: Inventory::default(),
    };
    let outcome = Box::pin(survey.run(request.should_apply)).await;
    outcome.map_err(CommandError::failed)?;

    survey.inventory.hold(survey.sessions);
    Ok(survey.inventory)
}

struct WalSurvey<'c> {
    config: &'c PostgresSettings,
    sessions: Rc<Sessions>,
    store: WalStore,
    inventory: Inventory,
}

impl WalSurvey<'_> {
    async fn run(&mut self, should_claim: bool) -> Result<(), SourceError> {
        let config = self.config;
        let sessions = Rc::clone(&self.sessions);
        let database = &sessions.first;
        let name = &config.source.slot;
        if is_claimed(database, name, should_claim).await? {
            self.inventory.add_use(format!(
                "an instance or `outboxd setup` is creating replication slot {name}; stop it first"
            ));
        }

        let state = Box::pin(self.store.read(database)).await?;
        let recorded = Box::pin(find_slot_owner(database, &self.store)).await?;
        let recorded = recorded.recorded.map(|(owner, _)| owner);
        let owner = recorded.as_ref().or(state.owner());
        let publications = self.list_publications().await?;
        let other = owner.filter(|owner| is_another(owner, config)).cloned();
        if let Some(other) = other.or_else(|| find_other_owner(&publications, name, config)) {
            self.inventory.add_use(format!(
                "replication slot {name} belongs to connector {}; use that connector's file, or correct slot.name",
                other.name().unwrap_or_default()
            ));
            return Ok(());
        }

        // A first start would take the state of a former slot for a loss.
        let mut retired = vec![name.clone()];
        for former in state.continued_slots() {
            let is_reused = find_other_owner(&publications, &former, config).is_some();
            if !is_reused && find_slots(database, &former).await?.is_empty() {
                retired.push(former);
            }
        }
        let topics = Box::pin(self.store.find_records(database, &retired)).await?;
        let has_debezium = topics.offsets.iter().any(|offset| offset.is_debeziums);

        // The state is the proof of whose the slot is, so it must stay until that can be decided.
        let is_unread = owner.is_none() && !state.is_known()
            || self.store.has_named_topic() && !topics.unread.is_empty();
        let slots = find_slots(database, name).await?;
        if is_unread && slots.iter().any(|(slot, _)| slot == name) {
            self.inventory.add_use(format!(
                "it is unknown whose replication slot {name} is, because the offsets topic cannot be read; \
                 run this again once it can. If nothing reads the slot, drop it with:\n    {}",
                drop_slot_sql(name)
            ));
        }
        for (slot, facts) in &slots {
            let doubt =
                doubt_about_slot(owner.is_some(), state.has_later_reader(facts), has_debezium);
            // The names of the other slots have a hash that only outboxd computes.
            self.add_slot(slot, facts, doubt.filter(|_| slot == name));
        }
        self.inventory.add_topics(topics);

        let is_shared = |publication| has_other_connector(publication, &retired);
        let is_shared = publications.iter().any(is_shared);
        self.add_publications(&publications, &retired, is_shared);
        self.add_unread_comments(&publications, &retired);
        self.keep_former_slots(&publications, &retired);
        keep_role(
            database,
            &config.source.user,
            is_shared,
            &mut self.inventory,
        )
        .await?;

        if self.inventory.has_removals() && slots.iter().all(|(_, facts)| !facts.active) {
            let marker = name.wait_marker();
            let has_waited = publications.iter().any(|other| other.name == marker);
            Box::pin(self.add_losses(&state, &slots, has_waited)).await;
        }
        Ok(())
    }

    fn add_slot(&mut self, name: &SlotName, facts: &SlotFacts, doubt: Option<&str>) {
        let what = format!("replication slot {name}");
        if facts.active {
            let holder = facts.holder.as_ref();
            let process = holder.map(|holder| format!(" by server process {}", holder.pid));
            self.inventory.add_use(format!(
                "{what} is in use{}; stop its reader first",
                process.unwrap_or_default()
            ));
        }

        let sql = drop_slot_sql(name);
        if let Some(doubt) = doubt {
            let reason = format!(
                "{doubt}. It retains WAL until the disk is full, so unless something reads it:"
            );
            self.inventory.keep(what, &reason, Some(sql));
            return;
        }

        let sessions = Rc::clone(&self.sessions);
        let name = name.clone();
        let action = async move {
            let drop_slot = async |database: &Database| database.drop_slot(&name).await;
            sessions.run(drop_slot).await
        };
        self.inventory
            .remove(Removal::new(what, action).with_sql(sql));
    }

    /// Returns all publications. One counts as owned if either session owns it.
    async fn list_publications(&self) -> Result<Vec<CommentedPublication>, SourceError> {
        let mut publications = self.sessions.first.commented_publications().await?;
        if let Some(admin) = &self.sessions.second {
            let of_admin = admin.commented_publications().await?;
            for publication in &mut publications {
                let mut owned = of_admin.iter().filter(|other| other.is_owned);
                publication.is_owned |= owned.any(|other| other.name == publication.name);
            }
        }
        Ok(publications)
    }

    /// If the database `is_shared`, the role's store may be that of a connector which has yet to start.
    fn add_publications(
        &mut self,
        publications: &[CommentedPublication],
        retired: &[SlotName],
        is_shared: bool,
    ) {
        let config = self.config;
        let source = &config.source;
        for publication in publications {
            let name = &publication.name;
            if *name == source.slot.wait_marker() {
                self.remove_wait_marker(publication);
                continue;
            }

            let has_state = publication.has_state_of(retired);
            let is_store = *name != source.publication
                && (*name == PublicationName::for_state_of(&source.user)
                    || has_state && name.as_str().starts_with(PublicationName::STATE_PREFIX));
            let is_dropped = is_store && !is_shared && publication.other_parts(retired).is_empty();
            if has_state || is_dropped {
                self.remove_state(publication, retired, is_dropped);
            }
            if is_dropped || !(is_store || has_state || *name == source.publication) {
                continue;
            }

            let what = format!("publication {name}");
            if has_other_connector(publication, retired) {
                self.inventory.keep(what, "another connector uses it", None);
            } else if is_store {
                let reason = "another connector may store its state there. If none does:";
                self.inventory
                    .keep(what, reason, Some(drop_publication_sql(name)));
            } else {
                self.inventory.keep(
                    what,
                    "Debezium or a migration may have created it, and any slot can read it. If nothing needs it:",
                    Some(drop_publication_sql(name)),
                );
            }
        }
    }

    fn remove_wait_marker(&mut self, marker: &CommentedPublication) {
        let sessions = Rc::clone(&self.sessions);
        let options = self.config.source.options.clone();
        let action = async move {
            let drop_marker = async |database: &Database| database.drop_wait_marker(&options).await;
            sessions.run(drop_marker).await
        };

        let removal = Removal::new(format!("publication {}", marker.name), action);
        let removal = removal.with_sql(drop_publication_sql(&marker.name));
        self.inventory.remove(removal.allowed_if(marker.is_owned));
    }

    fn remove_state(
        &mut self,
        publication: &CommentedPublication,
        retired: &[SlotName],
        is_dropped: bool,
    ) {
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
        self.inventory
            .remove(removal.allowed_if(publication.is_owned));
    }

    /// Adds a loss for each comment with state that a start would not read, and that was thus not judged.
    fn add_unread_comments(&mut self, publications: &[CommentedPublication], retired: &[SlotName]) {
        let source = &self.config.source;
        let read = [
            source.publication.clone(),
            PublicationName::for_state_of(&source.user),
            source.slot.wait_marker(),
        ];
        for publication in publications {
            let name = &publication.name;
            if publication.has_state_of(retired) && !read.contains(name) {
                let sign = format!("a gap may be open in the comment on publication {name}");
                self.inventory.add_loss(sign);
            }
        }
    }

    /// Lists the other slots that are on record under the connector's name.
    fn keep_former_slots(&mut self, publications: &[CommentedPublication], retired: &[SlotName]) {
        let own = self.config.identity();
        let mut slots = Vec::new();
        for publication in publications {
            let records = recorded_owners(&publication.comment).into_iter();
            let namesakes = records.filter(|(_, owner)| !own.compare(owner).name);
            slots.extend(namesakes.map(|(slot, _)| slot));
        }
        slots.retain(|slot| !retired.contains(slot));
        slots.sort_unstable();
        slots.dedup();

        for slot in slots {
            self.inventory.keep(
                format!("the former replication slot {slot} and its state"),
                "it may have events of its own. To list it:",
                Some(format!("outboxd teardown FILE --set slot.name={slot}")),
            );
        }
    }

    async fn add_losses(
        &mut self,
        state: &WalState,
        slots: &[(SlotName, SlotFacts)],
        has_waited: bool,
    ) {
        let config = self.config;
        let name = &config.source.slot;
        self.inventory.add_gaps(&GapList::from_state(config, state));
        if !state.is_known() {
            self.inventory
                .add_loss(format!("a gap may be open in {}", state.place));
        }

        if let Some((other, _)) = slots.iter().find(|(slot, _)| slot != name) {
            self.inventory
                .add_unknown_backlog(format!("replication slot {other} holds a position"));
        } else if !slots.is_empty() {
            if let Err(error) = Box::pin(self.add_backlog()).await {
                self.inventory.add_unknown_backlog(error);
            }
        } else if state.has_begun() || has_waited {
            self.inventory
                .add_unknown_backlog(format!("replication slot {name} does not exist"));
        }
    }

    /// Adds the events in the slot, and the gaps that the next start would open.
    async fn add_backlog(&mut self) -> Result<(), SourceError> {
        let source = &self.config.source;
        let database = &self.sessions.first;
        let mut stream = database.stream_facts(source).await?;
        let state = self.store.attach(database, &mut stream).await?;
        match database.slot_backlog(&stream, source).await?.count {
            Pending::AtLeast(0) => self
                .inventory
                .add_unknown_backlog("the slot has too much WAL to search"),
            Pending::Rows(count) | Pending::AtLeast(count) => self.inventory.add_waiting(count),
            Pending::Unknown(reason) => self.inventory.add_unknown_backlog(reason),
        }

        if state.is_known() {
            let forecast = Box::pin(GapForecast::of_wal(database, &self.store, &stream)).await?;
            if forecast.expected.iter().any(|gap| !gap.is_routine()) {
                let sign = "the next start would open a gap; see `outboxd status FILE`";
                self.inventory.add_loss(sign.to_owned());
            }
        }
        Ok(())
    }
}

/// Returns whether another session may create the slot. If it `should_claim`, none may from now on.
async fn is_claimed(
    database: &Database,
    slot: &SlotName,
    should_claim: bool,
) -> Result<bool, SourceError> {
    if !should_claim {
        return Ok(database.slot_claimant(slot).await?.is_some());
    }
    match database.claim_slot(slot).await {
        Err(SourceError::NotYet(_)) => Ok(true),
        outcome => outcome.map(|()| false),
    }
}

/// Returns a slot, and those that outboxd creates beside it, as far as this database has them.
async fn find_slots(
    database: &Database,
    slot: &SlotName,
) -> Result<Vec<(SlotName, SlotFacts)>, SourceError> {
    let mut slots = Vec::new();
    for name in [
        slot.clone(),
        slot.holding(),
        slot.recovery(),
        slot.conversion_copy(),
    ] {
        let facts = database.slot_facts(&name).await?;
        let facts = facts.filter(SlotFacts::is_in_this_database);
        slots.extend(facts.map(|facts| (name, facts)));
    }
    Ok(slots)
}

fn is_another(owner: &ConnectorIdentity, config: &PostgresSettings) -> bool {
    config.identity().compare(owner).is_another_connector()
}

/// Returns another connector that a comment has on record for this slot.
fn find_other_owner(
    publications: &[CommentedPublication],
    slot: &SlotName,
    config: &PostgresSettings,
) -> Option<ConnectorIdentity> {
    let comments = publications.iter().map(|publication| &publication.comment);
    comments
        .flat_map(|comment| recorded_owners(comment))
        .find(|(recorded, owner)| recorded == slot && is_another(owner, config))
        .map(|(_, owner)| owner)
}

/// Returns why the configured slot is not proven to be only this connector's.
const fn doubt_about_slot(
    is_recorded: bool,
    has_later_reader: bool,
    has_debezium_offset: bool,
) -> Option<&'static str> {
    if !is_recorded {
        Some("nothing shows that outboxd has created or read it")
    } else if has_later_reader {
        Some("something else has moved it since outboxd stopped, or outboxd was killed")
    } else if has_debezium_offset {
        Some("Debezium has an offset for it")
    } else {
        None
    }
}

fn has_other_connector(publication: &CommentedPublication, retired: &[SlotName]) -> bool {
    let parts = publication.other_parts(retired);
    let prefixes = ["outboxd slot=", "outboxd connector of ", "outboxd gaps of "];
    parts
        .iter()
        .any(|part| prefixes.iter().any(|prefix| part.starts_with(prefix)))
}

fn drop_slot_sql(name: &SlotName) -> String {
    format!("SELECT pg_drop_replication_slot('{name}');")
}

fn drop_publication_sql(name: &PublicationName) -> String {
    format!("DROP PUBLICATION {};", escape_identifier(name.as_str()))
}
