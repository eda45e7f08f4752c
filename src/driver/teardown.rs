//! The part of `outboxd teardown` that does not depend on the source: it judges an inventory, and removes.

use std::any::Any;
use std::fmt::Display;

use futures_util::future::LocalBoxFuture;

use super::command::{CommandError, Output};
use crate::model::quantity;
use crate::relay::{GapList, TopicSearch};

/// The arguments of `outboxd teardown`.
#[derive(Default)]
pub(crate) struct TeardownRequest {
    /// The URL of a privileged login, for what the connector's own may not remove.
    pub(crate) login_url: Option<String>,
    /// Whether objects are removed instead of listed.
    pub(crate) should_apply: bool,
    /// Whether events may be left undelivered.
    pub(crate) discards_pending: bool,
}

impl TeardownRequest {
    /// Refuses `--as`, for a database other than PostgreSQL.
    pub(super) fn refuse_login(&self) -> Result<(), CommandError> {
        if self.login_url.is_none() {
            return Ok(());
        }
        Err(CommandError::usage(
            "--as is supported only for PostgreSQL; without it, the command prints the SQL for what the \
             connector's user may not remove",
        ))
    }
}

/// Something that is proven to be outboxd's, and only this connector's.
pub(super) struct Removal {
    what: String,
    /// The statements with which an administrator can remove it instead.
    sql: Option<String>,
    /// Whether the privilege to remove it is known to be missing.
    is_denied: bool,
    /// It has no effect until it is awaited.
    action: LocalBoxFuture<'static, Result<(), String>>,
}

impl Removal {
    pub(super) fn new<E: Display + 'static>(
        what: String,
        action: impl Future<Output = Result<(), E>> + 'static,
    ) -> Self {
        Self {
            what,
            sql: None,
            is_denied: false,
            action: Box::pin(async move { action.await.map_err(|error| error.to_string()) }),
        }
    }

    pub(super) fn with_sql(mut self, sql: String) -> Self {
        self.sql = Some(sql);
        self
    }

    pub(super) fn allowed_if(mut self, is_allowed: bool) -> Self {
        self.is_denied = !is_allowed;
        self
    }
}

struct KeptObject {
    what: String,
    reason: String,
    command: Option<String>,
}

impl KeptObject {
    fn new(what: impl Display, reason: &str, command: Option<String>) -> Self {
        Self {
            what: what.to_string(),
            reason: reason.to_owned(),
            command,
        }
    }
}

/// What a connector has left in its database and its broker.
#[derive(Default)]
pub(crate) struct Inventory {
    /// In an order in which an interruption can hide no loss from a later start.
    removals: Vec<Removal>,
    /// What a finished teardown would have removed, such as a slot. The command fails if there is any.
    leftovers: Vec<KeptObject>,
    kept: Vec<KeptObject>,
    /// The signs that the connector is still in use. No flag overrides them.
    uses: Vec<String>,
    /// The signs that events would stay undelivered.
    losses: Vec<String>,
    /// The session whose lock keeps instances from starting.
    claim: Option<Box<dyn Any>>,
}

impl Inventory {
    pub(super) fn remove(&mut self, removal: Removal) {
        self.removals.push(removal);
    }

    pub(super) fn has_removals(&self) -> bool {
        !self.removals.is_empty()
    }

    /// Lists an object that stays, and the SQL or command that would remove it.
    pub(super) fn keep(&mut self, what: impl Display, reason: &str, command: Option<String>) {
        self.kept.push(KeptObject::new(what, reason, command));
    }

    /// Like [`Self::keep`], for an object with which the teardown is unfinished.
    pub(super) fn leave(&mut self, what: impl Display, reason: &str, command: Option<String>) {
        self.leftovers.push(KeptObject::new(what, reason, command));
    }

    /// Lists what no teardown removes.
    pub(super) fn keep_outbox(&mut self) {
        let what = "the outbox with its rows, columns and indexes, and all topics or queues";
        self.keep(what, "they are the application's", None);
    }

    /// Adds a sign that the connector is in use, as a clause followed by the fix.
    pub(crate) fn add_use(&mut self, sign: String) {
        self.uses.push(sign);
    }

    /// Adds a sign that events may stay undelivered, as a clause.
    pub(super) fn add_loss(&mut self, sign: String) {
        self.losses.push(sign);
    }

    pub(super) fn add_waiting(&mut self, count: u64) {
        if count > 0 {
            let events = quantity(count, "event is", "events are");
            self.add_loss(format!("at least {events} waiting"));
        }
    }

    pub(super) fn add_unknown_backlog(&mut self, reason: impl Display) {
        self.add_loss(format!(
            "it is unknown whether events are waiting: {reason}"
        ));
    }

    pub(super) fn add_gaps(&mut self, gaps: &GapList) {
        if !gaps.open.is_empty() {
            let open = quantity(gaps.open.len(), "gap is", "gaps are");
            self.add_loss(format!("{open} open; see `outboxd gaps list FILE`"));
        }
    }

    pub(super) fn add_topics(&mut self, search: TopicSearch) {
        for records in search.found {
            let what = format!("the connector's records in topic {}", records.topic);
            self.remove(Removal::new(what, records.delete()));
        }

        for offset in search.offsets {
            let owner = if offset.is_debeziums {
                "Debezium has stored it, and can resume from it"
            } else {
                "a connector with the same name and other settings has stored it"
            };
            self.keep(format!("the offset in topic {}", offset.topic), owner, None);
        }

        for unread in search.unread {
            let topic = unread.topic;
            let reason = unread.reason;
            if unread.is_store {
                self.add_loss(format!("the state in topic {topic} cannot be read"));
                self.leave(
                    format!("the connector's state and position in topic {topic}"),
                    &format!("the topic cannot be read ({reason}); run this again once it can"),
                    None,
                );
            } else {
                self.keep(
                    format!("any records of the connector in topic {topic}"),
                    &format!(
                        "it cannot be read ({reason}); if it has some, run this again once it can"
                    ),
                    None,
                );
            }
        }
    }

    /// Keeps a session, and thereby its lock, until the last removal has ended.
    pub(super) fn hold(&mut self, session: impl Any) {
        self.claim = Some(Box::new(session));
    }

    /// Returns the reasons for which nothing may be removed, each with its fix.
    fn refusals(&self, request: &TeardownRequest) -> Vec<String> {
        // Nothing else can be judged beside a running connector.
        if !self.uses.is_empty() {
            return self.uses.clone();
        }

        if !self.losses.is_empty() && !request.discards_pending {
            let mut refusals = self.losses.clone();
            refusals.push(
                "deliver or repair the events first, or add --discard-pending to give them up"
                    .to_owned(),
            );
            return refusals;
        }

        let denied = self.removals.iter().find(|removal| removal.is_denied);
        Vec::from_iter(denied.map(|removal| {
            format!(
                "the role may not remove {}; use --as with a privileged role{}",
                removal.what,
                offer_sql(&self.removals)
            )
        }))
    }

    /// Lists everything and, if that is requested and permitted, removes what is the connector's.
    ///
    /// # Errors
    /// Fails if the removal is refused, at its first step that fails, or at its end if something is left over.
    pub(crate) async fn carry_out(
        mut self,
        request: &TeardownRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        let refusals = self.refusals(request).join("\n  ");
        if !request.should_apply {
            self.write_plan(&refusals, output);
            return Ok(());
        }
        if !refusals.is_empty() {
            let message = format!("nothing was changed: {refusals}");
            return Err(CommandError::Preflight(message));
        }

        write_objects("not removed", &self.leftovers, output);
        if self.removals.is_empty() && self.leftovers.is_empty() {
            output.line(&"Nothing to remove.");
        }
        let mut has_removed = false;
        while let Some(removal) = self.removals.first_mut() {
            if let Err(error) = (&mut removal.action).await {
                let failure = format!("could not remove {}: {error}", removal.what);
                return Err(describe_failure(&failure, &self.removals, has_removed));
            }
            output.line(&format_args!("removed: {}", removal.what));
            self.removals.remove(0);
            has_removed = true;
        }
        drop(self.claim.take());

        for loss in &self.losses {
            output.line(&format_args!("given up: {loss}"));
        }
        write_objects("kept", &self.kept, output);
        self.describe_leftovers()
            .map_or(Ok(()), |message| Err(CommandError::Failed(message)))
    }

    fn write_plan(&self, refusals: &str, output: &dyn Output) {
        write_objects("would not remove", &self.leftovers, output);
        for removal in &self.removals {
            output.line(&format_args!("would remove: {}", removal.what));
        }
        write_objects("would keep", &self.kept, output);

        if !refusals.is_empty() {
            output.line(&format_args!("\n--apply would be refused: {refusals}"));
        } else if let Some(message) = self.describe_leftovers() {
            output.line(&format_args!("\n--apply would fail: {message}"));
        } else if self.has_removals() {
            output.line(&"\nNothing was changed. To remove, run this again with --apply.");
        } else {
            output.line(&"\nNothing to remove.");
        }
    }

    fn describe_leftovers(&self) -> Option<String> {
        let names = Vec::from_iter(self.leftovers.iter().map(|object| object.what.as_str()));
        (!names.is_empty()).then(|| {
            format!(
                "the teardown leaves {}; the first lines of the output say what to do",
                names.join(", and ")
            )
        })
    }
}

fn write_objects(label: &str, objects: &[KeptObject], output: &dyn Output) {
    for object in objects {
        output.line(&format_args!("{label}: {}: {}", object.what, object.reason));
        for line in object.command.iter().flat_map(|command| command.lines()) {
            output.line(&format_args!("    {line}"));
        }
    }
}

fn describe_failure(failure: &str, remaining: &[Removal], has_removed: bool) -> CommandError {
    let sql = offer_sql(remaining);
    let message = format!("{failure}; once that is fixed, run this again{sql}");
    if has_removed {
        CommandError::Failed(message)
    } else {
        CommandError::Preflight(message)
    }
}

/// Returns the end of a message with the statements of these removals, if they have any.
fn offer_sql(removals: &[Removal]) -> String {
    let statements = Vec::from_iter(removals.iter().filter_map(|removal| removal.sql.as_deref()));
    if statements.is_empty() {
        return String::new();
    }
    format!(", or have an administrator run:\n{}", statements.join("\n"))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use parking_lot::Mutex;

    use super::*;
    use crate::relay::UnreadTopic;

    #[derive(Default)]
    struct Lines(Mutex<Vec<String>>);

    impl Output for Lines {
        fn line(&self, text: &dyn Display) {
            self.0.lock().push(text.to_string());
        }

        fn notice(&self, _: &dyn Display) {}
    }

    type Removed = Rc<RefCell<Vec<&'static str>>>;

    /// Returns an inventory of these objects. The one named "stuck" cannot be removed.
    fn inventory_of(names: &[&'static str]) -> (Inventory, Removed) {
        let removed = Removed::default();
        let mut inventory = Inventory::default();
        for &name in names {
            let removed = Rc::clone(&removed);
            let action = async move {
                if name == "stuck" {
                    return Err("denied");
                }
                removed.borrow_mut().push(name);
                Ok(())
            };
            inventory.remove(Removal::new(name.to_owned(), action).with_sql(format!("{name};")));
        }
        (inventory, removed)
    }

    fn request(should_apply: bool, discards_pending: bool) -> TeardownRequest {
        TeardownRequest {
            login_url: None,
            should_apply,
            discards_pending,
        }
    }

    #[tokio::test]
    async fn only_a_loss_is_overridden_by_the_flag() {
        type Case = (fn(&mut Inventory), [bool; 2]);
        let cases: [Case; 5] = [
            (|inventory| inventory.add_waiting(0), [true, true]),
            (|inventory| inventory.add_waiting(1), [false, true]),
            (|inventory| inventory.add_unknown_backlog(""), [false, true]),
            (|inventory| inventory.add_use("held".into()), [false, false]),
            (
                |inventory| inventory.removals[1].is_denied = true,
                [false, false],
            ),
        ];

        for (prepare, expected) in cases {
            for (discards, is_permitted) in [false, true].into_iter().zip(expected) {
                let (mut inventory, removed) = inventory_of(&["slot", "state"]);
                prepare(&mut inventory);
                let request = request(true, discards);
                let outcome = inventory.carry_out(&request, &Lines::default()).await;
                assert_eq!(outcome.is_ok(), is_permitted, "{outcome:?}");
                assert_eq!(removed.borrow().len(), if is_permitted { 2 } else { 0 });
            }
        }
    }

    #[tokio::test]
    async fn listing_removes_nothing() {
        let (inventory, removed) = inventory_of(&["slot"]);
        let request = request(false, true);
        inventory
            .carry_out(&request, &Lines::default())
            .await
            .unwrap();
        assert!(removed.borrow().is_empty());
    }

    #[tokio::test]
    async fn leftover_comes_first_and_fails_the_removal() {
        for names in [&[][..], &["holding slot"]] {
            for should_apply in [false, true] {
                let (mut inventory, removed) = inventory_of(names);
                inventory.keep_outbox();
                inventory.leave("slot", "in doubt", None);
                let output = Lines::default();
                let request = request(should_apply, true);
                let outcome = inventory.carry_out(&request, &output).await;

                let has_failed = matches!(outcome, Err(CommandError::Failed(_)));
                assert_eq!(has_failed, should_apply, "{outcome:?}");
                assert_eq!(*removed.borrow(), if should_apply { names } else { &[] });
                let lines = output.0.into_inner();
                assert!(lines[0].ends_with("slot: in doubt"), "{lines:?}");
                assert!(!lines.concat().contains("Nothing to remove"), "{lines:?}");
            }
        }
    }

    #[tokio::test]
    async fn position_in_an_unreadable_store_is_a_leftover() {
        for is_store in [false, true] {
            let mut search = TopicSearch::default();
            search.unread.push(UnreadTopic {
                topic: "offsets".to_owned(),
                reason: "denied".to_owned(),
                is_store,
            });
            let mut inventory = Inventory::default();
            inventory.add_topics(search);

            let request = request(true, true);
            let outcome = inventory.carry_out(&request, &Lines::default()).await;
            assert_eq!(outcome.is_err(), is_store, "{outcome:?}");
        }
    }

    #[tokio::test]
    async fn failure_stops_the_later_steps_and_gives_their_sql() {
        let (inventory, removed) = inventory_of(&["slot", "stuck", "state"]);
        let request = request(true, false);
        let error = inventory
            .carry_out(&request, &Lines::default())
            .await
            .unwrap_err();

        assert_eq!(*removed.borrow(), ["slot"]);
        assert!(matches!(error, CommandError::Failed(_)));
        assert!(error.message().ends_with("run:\nstuck;\nstate;"));
    }
}
