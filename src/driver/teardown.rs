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
    /// The object, and the reason for which it stays.
    text: String,
    command: Option<String>,
}

/// What a connector has left in its database and its broker.
#[derive(Default)]
pub(crate) struct Inventory {
    /// In an order in which an interruption can hide no loss from a later start.
    removals: Vec<Removal>,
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
        let text = format!("{what}: {reason}");
        self.kept.push(KeptObject { text, command });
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
            } else if offset.trace_of_slot.is_some() {
                "it stays as long as the slot; run this again once that is dropped"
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
            }
            self.keep(
                format!("any records of the connector in topic {topic}"),
                &format!(
                    "it cannot be read ({reason}); if it has some, run this again once it can"
                ),
                None,
            );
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
    /// Fails if the removal is refused, or at its first step that fails.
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

        if self.removals.is_empty() {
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
        self.write_kept("kept", output);
        Ok(())
    }

    fn write_plan(&self, refusals: &str, output: &dyn Output) {
        for removal in &self.removals {
            output.line(&format_args!("would remove: {}", removal.what));
        }
        self.write_kept("would keep", output);

        if !refusals.is_empty() {
            output.line(&format_args!("\n--apply would be refused: {refusals}"));
        } else if self.has_removals() {
            output.line(&"\nNothing was changed. To remove, run this again with --apply.");
        } else {
            output.line(&"\nNothing to remove.");
        }
    }

    fn write_kept(&self, label: &str, output: &dyn Output) {
        for kept in &self.kept {
            output.line(&format_args!("{label}: {}", kept.text));
            if let Some(command) = &kept.command {
                output.line(&format_args!("    {command}"));
            }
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

    use super::*;

    struct Silence;

    impl Output for Silence {
        fn line(&self, _: &dyn Display) {}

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
                let outcome = inventory.carry_out(&request, &Silence).await;
                assert_eq!(outcome.is_ok(), is_permitted, "{outcome:?}");
                assert_eq!(removed.borrow().len(), if is_permitted { 2 } else { 0 });
            }
        }
    }

    #[tokio::test]
    async fn listing_removes_nothing() {
        let (inventory, removed) = inventory_of(&["slot"]);
        let request = request(false, true);
        inventory.carry_out(&request, &Silence).await.unwrap();
        assert!(removed.borrow().is_empty());
    }

    #[tokio::test]
    async fn failure_stops_the_later_steps_and_gives_their_sql() {
        let (inventory, removed) = inventory_of(&["slot", "stuck", "state"]);
        let request = request(true, false);
        let error = inventory.carry_out(&request, &Silence).await.unwrap_err();

        assert_eq!(*removed.borrow(), ["slot"]);
        assert!(matches!(error, CommandError::Failed(_)));
        assert!(error.message().ends_with("run:\nstuck;\nstate;"));
    }
}
